// When the change time of a file proves that nobody has written to it. Times are in nanoseconds
// since 1970, on the clock of file times, which a simulated or shifted Clock is not. All functions
// block.
#pragma once

#include <cstdint>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

// A file whose change time is earlier than this gets another one with its next change.
struct SettledTime {
  std::int64_t time = 0;  // 0: that holds for no file
  std::int64_t boot = 0;  // when the system was started, as the clock had it then

  // `time`, less what the clock was set back by since.
  std::int64_t on_present_clock() const;
};

// Whether the file system of `fd` also sets change times for writes through mmap(2).
bool has_reliable_change_times(int fd);

// Waits a few milliseconds, until new change times are later than all that files have got so far.
// The result does not hold for a file that is mapped for writing.
SettledTime next_change_time();

// The same for all files on the file system of `directory`. A write through mmap(2) sets the change
// time only for a clean page, so this writes all pages back.
Result<SettledTime> settle_change_times(const std::string& directory);

}  // namespace skiff::sys
