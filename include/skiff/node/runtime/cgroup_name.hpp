// The name of the top-level cgroup of a node's pods.
#pragma once

#include <string>
#include <string_view>

namespace skiff::runtime {

// Returns "skiff", with a per-instance suffix if the state directory is not /run/skiff.
std::string cgroup_name(std::string_view state_dir);

}  // namespace skiff::runtime
