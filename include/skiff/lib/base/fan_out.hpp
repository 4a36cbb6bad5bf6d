// Waits for tasks that a coroutine started as one step of its own work.
#pragma once

#include "skiff/lib/base/task.hpp"

namespace skiff {

// Returns when `group` has no task left. Unlike TaskGroup::join(), it leaves the caller
// cancellable: a cancellation that arrives meanwhile takes effect at the caller's next co_await.
// Use it wherever the caller goes on running, such as in API handlers, which controllers call
// in-process.
Task<void> wait_for_all(TaskGroup* group);

}  // namespace skiff
