// Process setup shared by `skiff server` and `skiff agent`.
#pragma once

#include <sys/stat.h>

#include <functional>
#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/base/watchdog.hpp"
#include "skiff/lib/linux/memory_limit.hpp"

namespace skiff::daemon {

// Raises the open file limit to the allowed maximum, but at most 1048576.
void raise_file_limit();

// Creates the data directory if needed, readable only by its owner. Errors are one user-facing
// line.
Result<void> make_data_dir(const std::string& path);

// Locks the data directory until the result is closed. Waits up to two seconds for the lock: if
// skiff is killed while spawning a child, the child holds its sockets and locks until exec. Call
// before opening sockets or other locks. Fails with conflict if another skiff holds the lock, and
// with not_found if there is no such directory.
Task<Result<UniqueFd>> lock_data_dir(Clock* clock, std::string data_dir);

// Shortly after startup and after each burst of work, releases the executable pages and memory that
// only they needed. Also returns free heap memory about once a minute. Runs until it is cancelled.
Task<void> trim_memory(Clock* clock);

// Keeps the heap in huge pages while it is large, until it is cancelled. Call on the main thread.
Task<void> use_huge_pages(Env env);

// The init process of a local cluster's node creates this file before it stops the node.
inline constexpr const char* kShutdownMarker = "/run/skiff-shutdown";
// Whether the whole machine is being shut down, according to systemd, OpenRC or kShutdownMarker.
// Blocking.
bool host_shutting_down();

// A shutdown watchdog: logs the step that `waits_for` names and exits after 60 s, unless
// `timer` is cancelled. This is safe: acknowledged writes are on disk and pods keep running.
void exit_if_stuck(asio::steady_timer* timer, std::function<std::string()> waits_for);

// Returned instead of an exit code to request a re-exec.
inline constexpr int kRestartExitCode = -1;
// Executes this program with the arguments that it had. Returns 1 when that fails.
int reexec();

// Installs the crash handler and starts the watchdog for the calling thread's event loop. Reports
// an invalid setting on stderr and returns null.
std::unique_ptr<Watchdog> start_watchdog(const std::string& data_dir);

// Runs `Node` (the server or the agent) on the main event loop and returns the exit code.
template <class Node>
int run_process(const std::string& data_dir, const auto&... arguments) {
  raise_file_limit();
  ::umask(022);  // files that pods read must not depend on the parent's umask
  int exit_code = 0;
  {
    MemoryMonitor memory{sys::MemoryLimitReader()};
    const OffloadPool workers(MemoryMonitor::limit() < (2ULL << 30U) ? 2 : 4);
    asio::io_context io(1);
    Node node(io, arguments...);
    const std::unique_ptr<Watchdog> watchdog = start_watchdog(data_dir);
    if (!watchdog) return 1;
    run_to_completion(io, node.run(&exit_code));
  }
  return exit_code == kRestartExitCode ? reexec() : exit_code;
}

// Keeps tokens out of /proc/PID/cmdline, which every local user can read.

// Saves the arguments of main(), and then overwrites the values of the flags that take tokens. Call
// once, before any thread starts.
void hide_tokens(int argc, char** argv);

// The arguments as they were before that, including the program's name.
const std::vector<std::string>& original_command_line();

// Reads SKIFF_WATCHDOG_SECONDS, and systemd's WATCHDOG_USEC, WATCHDOG_PID and NOTIFY_SOCKET
// (sd_notify(3)).
Result<Watchdog::Options> watchdog_options();

}  // namespace skiff::daemon
