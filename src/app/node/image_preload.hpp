// Image preloading for air-gapped nodes.
#pragma once

#include "node/problems.hpp"
#include "skiff/runtime/images.hpp"

namespace skiff::app {

// Imports the archives in `directory` in name order. Skips one that is unchanged and whose images
// are all present, according to DIRECTORY/.imported. Failures are added to `problems`.
Task<void> preload_images(Env env, runtime::ImageStore* images, NodeProblems* problems,
                          std::string directory);

}  // namespace skiff::app
