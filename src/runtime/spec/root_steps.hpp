// The steps that mount a container's root file system at its place in the host's.
#pragma once

#include "skiff/runtime/executor.hpp"
#include "steps.hpp"

namespace skiff::runtime {

void add_root(StepWriter& steps, const RootSource& root);
// Mounts what the root is made of below `scratch` as the pod's own users see it; returns where.
RootSource add_mapped(StepWriter& steps, const RootSource& root, const std::string& scratch);

// Where the shim mounts canonical_sources[index] for an external runtime. That runtime would follow
// a link that a container has put in the source's place meanwhile (CVE-2021-25741).
inline std::string staged_source(const LaunchContext& context, std::size_t index) {
  return context.bundle + "/sources/" + std::to_string(index);
}

}  // namespace skiff::runtime
