// The part of the crash handler that the watchdog and the worker threads use. Thread-safe.
#pragma once

#include <pthread.h>

namespace skiff {

// Has `thread` write its activity and stack to standard error, and continue. `cause` must be a
// literal. Needs install_crash_handler().
void dump_thread(pthread_t thread, const char* cause) noexcept;
// Has `thread` abort, so that the crash report shows its activity and stack.
void abort_thread(pthread_t thread, const char* cause) noexcept;

// Gives the calling thread a separate stack for the crash handler, which may be installed later,
// so that a stack overflow can be reported.
void use_signal_stack();

}  // namespace skiff
