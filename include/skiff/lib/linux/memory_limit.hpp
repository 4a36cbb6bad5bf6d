// The memory that the machine and the cgroup hierarchy allow this process.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

namespace skiff::sys {

// Not thread-safe. A call reads a few kernel files and takes tens of microseconds.
class MemoryLimitReader {
 public:
  // Physical memory in bytes, or the lowest limit of this process's cgroup and its ancestors.
  std::size_t operator()();

 private:
  std::string membership_;          // the /proc/self/cgroup for which files_ was computed
  std::vector<std::string> files_;  // each holds one limit
};

}  // namespace skiff::sys
