// Measures, lists and removes directory trees that containers write.
//
// Such a tree can have any depth and can change meanwhile. These functions hold a fixed number of
// descriptors and a bounded amount of memory, and follow no symbolic links below `path`, unlike
// those of std::filesystem, which need a descriptor and a path for each level. They block;
// thread-safe.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <functional>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

inline constexpr std::size_t kMaxTreeDepth = 16384;

struct TreeUsage {
  std::uint64_t bytes = 0;  // allocated on disk
  std::uint64_t files = 0;  // of every type
};

// Counts what is below `path` on the same file system. Skips what it cannot read, and what is more
// than kMaxTreeDepth levels deep.
TreeUsage tree_usage(const std::string& path);
// The allocated bytes of one file; 0 if it does not exist.
std::uint64_t file_usage(const std::string& path);

// Calls `visit` for each entry below `root` with its relative path, such as "/a/b", in no
// particular order but parents first. If it returns false, the entries below that one are skipped,
// as are those that cannot be read and those whose whole path exceeds PATH_MAX.
using EntryVisitor = std::function<bool(const std::string& path, const struct stat& status)>;
void for_each_entry(const std::string& root, const EntryVisitor& visit);

// Includes bind mounts, those of files since Linux 5.8. An empty `name` means the descriptor.
bool is_mount_root(int directory, const char* name);

// Removes `path` and everything below it. Succeeds if it does not exist. It never enters a mount
// point, `path` included: that is an error (EBUSY). After an error it removes what it can, and
// returns the first one.
Result<void> remove_tree(const std::string& path);

}  // namespace skiff::sys
