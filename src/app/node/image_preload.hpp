// Image preloading for air-gapped nodes: imports each archive in a directory once.
#pragma once

#include "skiff/runtime/images.hpp"

namespace skiff::app {

// Archives that are there when it is called. What was imported stands in DIRECTORY/.imported.
Task<void> preload_images(Env env, runtime::ImageStore* images, std::string directory);

}  // namespace skiff::app
