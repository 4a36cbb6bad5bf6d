// Reads standard input from an event loop.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::cmdutil {

// The next bytes, or "" at the end. Can be cancelled. Does not make the input non-blocking: that
// mode is shared with other processes, and would remain after a signal.
Task<Result<std::string>> read_standard_input(Executor executor);

}  // namespace skiff::cmdutil
