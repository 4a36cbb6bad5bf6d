// Runs an event loop for the duration of one task, for commands and server processes.
#pragma once

#include <boost/asio/io_context.hpp>
#include <functional>

#include "skiff/lib/base/env.hpp"

namespace skiff {

// Runs `task` and everything it spawns to completion. Rethrows its exceptions.
void run_to_completion(asio::io_context& loop, Task<void> task);

// Like run_to_completion(), on a new event loop with the system clock and random source.
void run_standalone(const std::function<Task<void>(Env)>& program);

}  // namespace skiff
