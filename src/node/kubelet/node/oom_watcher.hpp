// Finds the kills of the kernel's OOM killer that no cgroup's limit has caused.
#pragma once

#include <functional>
#include <string>

#include "skiff/lib/base/env.hpp"

namespace skiff::kubelet {

// Follows the kernel's log at `path`, and calls `report` with the message of a SystemOOM Event for
// each new kill. Ends if the log cannot be read, as without root.
Task<void> watch_system_ooms(Env env, std::string path, std::function<void(std::string)> report);

}  // namespace skiff::kubelet
