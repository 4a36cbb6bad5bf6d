// The steps that mount a container's root file system on its mount point on the host.
#pragma once

#include "skiff/node/runtime/executor.hpp"
#include "steps.hpp"

namespace skiff::runtime {

void add_root(StepWriter& steps, const RootSource& root);
// Adds ID-mapped mounts of the root's layers below `scratch`, and returns their paths.
RootSource add_idmapped_root(StepWriter& steps, const RootSource& root, const std::string& scratch);

}  // namespace skiff::runtime
