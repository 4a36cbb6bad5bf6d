// Process setup shared by `skiff server` and `skiff agent`.
#pragma once

#include <sys/stat.h>

#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/log_queue.hpp"
#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/linux/memory_limit.hpp"
#include "skiff/program/daemon/watchdog.hpp"

namespace skiff::daemon {

// Raises the open file limit to the allowed maximum, but at most 1048576.
void raise_file_limit();

// Returned instead of an exit code to request a re-exec.
inline constexpr int kRestartExitCode = -1;
// Executes this program with the arguments that it had. Returns 1 when that fails.
int reexec();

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
    log::start_queue();
    run_to_completion(io, node.run(&exit_code));
  }
  log::flush();
  return exit_code == kRestartExitCode ? reexec() : exit_code;
}

}  // namespace skiff::daemon
