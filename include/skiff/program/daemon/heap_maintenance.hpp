// Background tasks that adapt the memory of a server or agent to its load.
#pragma once

#include "skiff/lib/base/env.hpp"

namespace skiff::daemon {

// Shortly after startup and after each burst of work, releases the executable pages and memory that
// only they needed. Also returns free heap memory about once a minute. Runs until it is cancelled.
Task<void> trim_memory(Clock* clock);

// Keeps the heap in huge pages while it is large, until it is cancelled. Call on the main thread.
Task<void> use_huge_pages(Env env);

}  // namespace skiff::daemon
