// What the log, its queue and the crash handler share. Thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "skiff/lib/base/log.hpp"

namespace skiff::log {

// Without the newline.
std::string format_line(WallTime time, Level level, std::string_view component,
                        std::string_view message, Fields fields);

// One write for each line, so that lines of several processes do not mix. Blocks. Errors, such as a
// closed standard error, are ignored.
void write_line(std::string_view line);

// Queues or drops `lines`, each of which ends with a newline. False if the caller has to write them
// itself. Does not allocate, and may be called in a signal handler.
bool try_queue(std::string_view lines) noexcept;

}  // namespace skiff::log
