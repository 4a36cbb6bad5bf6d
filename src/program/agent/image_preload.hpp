// Image preloading for air-gapped nodes.
#pragma once

#include "skiff/node/runtime/images.hpp"
#include "skiff/program/agent/problems.hpp"

namespace skiff::agent {

// Imports the archives in `directory` in name order. Skips one that is unchanged and whose images
// are all present, according to DIRECTORY/.imported. Failures are added to `problems`.
Task<void> preload_images(Env env, runtime::ImageService* images, NodeProblems* problems,
                          std::string directory);

}  // namespace skiff::agent
