// The steps that mount a container's root file system at its place in the host's.
#pragma once

#include "skiff/runtime/executor.hpp"
#include "steps.hpp"

namespace skiff::runtime {

void add_root(StepWriter& steps, const RootSource& root);
// Mounts what the root is made of below `scratch` as the pod's own users see it; returns where.
RootSource add_mapped(StepWriter& steps, const RootSource& root, const std::string& scratch);

}  // namespace skiff::runtime
