// Finds where a container's mounts end up, given the symbolic links of its image.
#pragma once

#include <string>
#include <vector>

#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {

// Returns the absolute target of each mount, in the same order. Follows the links of the image
// (`layers`, lowest first), except those that another of the mounts covers, and not the links in
// volumes. Code::invalid for a loop. Blocks; thread-safe.
Result<std::vector<std::string>> mount_targets(const std::vector<std::string>& layers,
                                               const std::vector<Mount>& mounts);

}  // namespace skiff::runtime
