// Images for machines without a network: every archive in a directory is imported, once.
#pragma once

#include "skiff/runtime/images.hpp"

namespace skiff::app {

// Archives that are there when it is called. What was imported stands in DIRECTORY/.imported.
Task<void> preload_images(Env env, runtime::ImageStore* images, std::string directory);

}  // namespace skiff::app
