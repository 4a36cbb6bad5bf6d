// Finds mount points in the kernel's mount table, because accessing a network mount could hang on
// its server. All functions block.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

// Mount points at and below `path`, the first one mounted first.
std::vector<std::string> mounts_at(const std::string& path);
bool is_mounted(const std::string& path);

// conflict when something is mounted at or below `path`: removing files there would remove those of
// a volume.
Result<void> check_nothing_mounted(const std::string& path);

}  // namespace skiff::kubelet
