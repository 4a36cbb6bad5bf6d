// Keeps a long-running process from waiting for its standard error, which may be a file on a
// stalled disk, or a pipe or socket that nobody reads. Thread-safe.
#pragma once

namespace skiff::log {

// From now on, a thread writes the log. A caller still waits for its line, so that even SIGKILL
// loses none, but all callers together for at most 25 ms a second, and not while the thread is
// behind. Up to 1 MiB of lines is queued; further ones are dropped, and a line gives their number.
// A child of fork() writes its lines itself. Call once, and not in a process that must stay
// single-threaded.
void start_queue();

// Waits up to 3 s for the queued lines. Call before the process exits or executes a program.
// Async-signal-safe.
void flush() noexcept;

}  // namespace skiff::log
