#include "skiff/program/daemon/process.hpp"

#include <fcntl.h>
#include <malloc.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <vector>

#include "skiff/api/version.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/huge_pages.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/daemon/command_line.hpp"
#include "skiff/program/daemon/crash_history.hpp"
#include "skiff/program/daemon/version.hpp"
#include "skiff/program/daemon/watchdog_options.hpp"

namespace skiff::daemon {

void raise_file_limit() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
  // Containers inherit the limit, and some programs close or allocate for every possible
  // descriptor.
  constexpr rlim_t kMaxOpenFiles = 1U << 20U;
  limit.rlim_cur = std::min(limit.rlim_max, kMaxOpenFiles);
  ::setrlimit(RLIMIT_NOFILE, &limit);
}

Result<void> make_data_dir(const std::string& path) {
  std::error_code ec;
  const bool created = std::filesystem::create_directories(path, ec);
  if (ec) {
    return annotate(errno_error(ec.value(), "failed to create the data directory " + path),
                    "choose another with --data-dir");
  }
  ::chmod(path.c_str(), 0700);
  // Images and volumes would inherit a default ACL, which changes what pods may access.
  ::removexattr(path.c_str(), "system.posix_acl_default");
  return created ? files::sync_parent_directory(path) : Result<void>();
}

Task<Result<UniqueFd>> lock_data_dir(Clock* clock, std::string data_dir) {
  for (const TimePoint limit = clock->now() + 2s;;) {
    // Opened for each attempt, because the holder may remove the directory.
    UniqueFd directory(::open(data_dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!directory) co_return errno_error(errno, "failed to open " + data_dir);
    // This kind of lock is inherited just as the sockets are.
    if (::flock(directory.get(), LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK) {
      co_return Result<UniqueFd>(std::move(directory));
    }
    if (clock->now() >= limit) break;
    co_await clock->sleep_for(5ms);
  }
  co_return Error{
      Code::conflict,
      fmt::format("another skiff uses {}; stop it, or wait until it has finished", data_dir)};
}

Task<void> trim_memory(Clock* clock) {
  co_await clock->sleep_for(5s);
  ::malloc_trim(0);
  sys::drop_program_pages();
  // By itself, malloc returns only the free end of a heap to the kernel. Trimming takes longer on a
  // large heap, so the period grows with it.
  constexpr int kPeriodPerTrimTime = 2000;
  for (Duration period = 1min;;) {
    co_await clock->sleep_for(period);
    const TimePoint began = clock->now();
    ::malloc_trim(0);
    period = std::clamp<Duration>((clock->now() - began) * kPeriodPerTrimTime, 1min, 15min);
  }
}

Task<void> use_huge_pages(Env env) {
  constexpr std::size_t kLargeHeapBytes = 128U << 20U;
  constexpr long kMinPageFaults = 2000;  // NOLINT: the type of ru_minflt
  if (!sys::huge_pages_allowed()) co_return;
  for (rusage before{}, usage{};;) {
    const std::span<std::byte> heap = sys::main_heap();
    const bool large = heap.size() >= kLargeHeapBytes;
    ::getrusage(RUSAGE_THREAD, &usage);
    // Only page faults add small pages. Compacting memory for huge pages adds to memory pressure.
    if (large && usage.ru_minflt - before.ru_minflt >= kMinPageFaults && !MemoryMonitor::is_low()) {
      before = usage;
      co_await env.blocking->run([heap] { sys::collapse_resident_pages(heap); });
    }
    co_await env.clock->sleep_for(large ? 1s : 10s);
  }
}

std::unique_ptr<Watchdog> start_watchdog(const std::string& data_dir) {
  install_crash_handler(CrashHistory(data_dir).latest_report_path(), SKIFF_VERSION);
  auto options = watchdog_options();
  if (options) options->memory_limit = sys::MemoryLimitReader();
  if (options) return std::make_unique<Watchdog>(std::move(*options));
  print_err("skiff: {}\n", options.error().message);
  return nullptr;
}

int reexec() {
  std::vector<std::string> args = original_command_line();
  std::vector<char*> argv;
  for (std::string& word : args) argv.push_back(word.data());
  argv.push_back(nullptr);
  ::execv("/proc/self/exe", argv.data());
  print_err("skiff: failed to restart: {}\n", sys::error_text(errno));
  return 1;
}

bool host_shutting_down() {
  if (::access(kShutdownMarker, F_OK) == 0) return true;
  // OpenRC enters this runlevel, also for a reboot, before it stops the services.
  const Result<std::string> runlevel = files::read("/run/openrc/softlevel");
  if (runlevel && runlevel->starts_with("shutdown")) return true;
  // systemd is slow while it stops all units. It allows 90 s for this and the pods' termination.
  const auto state = sys::run_program({.argv = {"systemctl", "is-system-running"}, .timeout = 45s});
  if (!state && state.error().code != Code::not_found) {
    log::warn("process", "failed to check for a host shutdown", {{"error", state.error()}});
  }
  return state && state->output.starts_with("stopping");
}

// Cancels repeatedly: a task that waits for another thread outlives its cancellation briefly and
// may start new tasks.
Task<void> stop_all(TaskGroup* group, Clock* clock) {
  constexpr Duration kPollPeriod = 20ms;
  for (group->cancel(); group->size() > 0; group->cancel()) co_await clock->sleep_for(kPollPeriod);
  co_await group->join();
}

void exit_if_stuck(asio::steady_timer* timer, std::function<std::string()> waits_for) {
  timer->expires_after(12s);
  timer->async_wait([waits_for = std::move(waits_for)](boost::system::error_code ec) {
    if (ec) return;
    log::error("process", "graceful shutdown timed out, exiting now; no acknowledged write is lost",
               {{"waiting_for", waits_for()}});
    std::_Exit(1);
  });
}

std::string kubernetes_version() { return api::git_version() + "." SKIFF_VERSION; }

}  // namespace skiff::daemon
