// Chooses the executable that a shim runs (docs/internals/node.md).
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::runtime {

// Like sys::spawn_self(), but runs the small shim program if this binary embeds it. Thread-safe.
Result<pid_t> spawn_shim(const std::vector<std::string>& argv, const int (&stdio)[3],
                         const std::string& cgroup);

}  // namespace skiff::runtime
