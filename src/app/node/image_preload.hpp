// Image preloading for air-gapped nodes: imports each archive in a directory once.
#pragma once

#include "skiff/runtime/images.hpp"

namespace skiff::app {

// Imports the archives present now, recording them in DIRECTORY/.imported.
Task<void> preload_images(Env env, runtime::ImageStore* images, std::string directory);

}  // namespace skiff::app
