// Resolves and orders the targets of a container's bind mounts. resolve_targets() blocks.
#pragma once

#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {

inline constexpr const char* kernel_directories[] = {"/proc", "/sys", "/dev"};

// Sorts the mounts so that each comes after those that it is nested in.
void sort_mounts(std::vector<Mount>& mounts);

// Replaces each container_path with its mount_targets() entry, and sorts the mounts.
Result<void> resolve_targets(const std::vector<std::string>& layers, std::vector<Mount>& mounts);

}  // namespace skiff::runtime
