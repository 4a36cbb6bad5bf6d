// Measures and removes directory trees that containers write.
//
// Such a tree can have any depth and can change meanwhile. These functions hold a fixed number of
// descriptors, build no paths and follow no symbolic links below `path`, unlike those of
// std::filesystem, which need a descriptor and a path for each level. They block; thread-safe.
#pragma once

#include <cstdint>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

struct TreeUsage {
  std::uint64_t bytes = 0;  // allocated on disk
  std::uint64_t files = 0;  // of every type
};

// Counts what is below `path` on the same file system, and skips what it cannot read.
TreeUsage tree_usage(const std::string& path);
// The allocated bytes of one file; 0 if it does not exist.
std::uint64_t file_usage(const std::string& path);

// Includes bind mounts, those of files since Linux 5.8. An empty `name` means the descriptor.
bool is_mount_root(int directory, const char* name);

// Removes `path` and everything below it. Succeeds if it does not exist. It never enters a mount
// point, `path` included: that is an error (EBUSY). After an error it removes what it can, and
// returns the first one.
Result<void> remove_tree(const std::string& path);

}  // namespace skiff::sys
