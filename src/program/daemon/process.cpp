#include "skiff/program/daemon/process.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <vector>

#include "skiff/api/version.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/heap.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/huge_pages.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/crash_history.hpp"
#include "skiff/program/daemon/version.hpp"

namespace skiff::daemon {
namespace {

std::vector<std::string> saved_command_line;  // NOLINT: written once, by main()

Result<void> add_systemd_keep_alive(Watchdog::Options& options) {
  const auto period = parse_integer(cmdutil::getenv_or_empty("WATCHDOG_USEC"));
  const auto pid = parse_integer(cmdutil::getenv_or_empty("WATCHDOG_PID"));
  const std::string path = cmdutil::getenv_or_empty("NOTIFY_SOCKET");
  if (!period || *period <= 0 || path.empty() || pid.value_or(::getpid()) != ::getpid()) return {};
  sockaddr_un address{.sun_family = AF_UNIX};
  if (path.size() >= sizeof address.sun_path) return bad_request("NOTIFY_SOCKET is too long");
  path.copy(address.sun_path, path.size());
  if (path.starts_with('@')) address.sun_path[0] = '\0';
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + path.size());
  // Opened now, so that running out of descriptors later does not look like a hang.
  const auto socket = std::make_shared<UniqueFd>(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  if (!*socket) return errno_error(errno, "failed to create a socket for systemd's watchdog");
  options.keep_alive_period = std::chrono::microseconds(std::min<std::int64_t>(*period / 3, 60e6));
  options.keep_alive = [socket, address, size] {
    constexpr std::string_view kMessage = "WATCHDOG=1";
    ::sendto(socket->get(), kMessage.data(), kMessage.size(), MSG_DONTWAIT | MSG_NOSIGNAL,
             reinterpret_cast<const sockaddr*>(&address), size);
  };
  return {};
}

}  // namespace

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
  constexpr Duration kPeriod = 5s;
  const auto cpu_time = [] {
    rusage usage{};
    ::getrusage(RUSAGE_SELF, &usage);
    return std::chrono::seconds(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
           std::chrono::microseconds(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
  };
  co_await clock->sleep_for(kPeriod);
  for (bool work_ended = true, was_busy = false;;) {
    const TimePoint began = clock->now();
    release_free_memory();
    // Trimming takes longer on a large heap, so the pauses grow with it.
    const Duration took = clock->now() - began;
    const TimePoint earliest = began + 200 * took;
    const TimePoint latest = began + std::clamp<Duration>(2000 * took, 1min, 15min);
    if (std::exchange(work_ended, false)) sys::drop_program_pages();
    while (!work_ended && clock->now() < latest) {
      const auto before = cpu_time();
      co_await clock->sleep_for(kPeriod);
      if (cpu_time() - before > kPeriod / 50) {
        was_busy = true;
      } else if (clock->now() >= earliest) {
        work_ended = std::exchange(was_busy, false);
      }
    }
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
  if (cmdutil::path_exists(kShutdownMarker)) return true;
  // OpenRC enters this runlevel, also for a reboot, before it stops the services.
  if (files::read_or_empty("/run/openrc/softlevel").starts_with("shutdown")) return true;
  // systemd is slow while it stops all units. It allows 90 s for this and the pods' termination.
  const auto state = sys::run_program({.argv = {"systemctl", "is-system-running"}, .timeout = 45s});
  if (!state && state.error().code != Code::not_found) {
    log::warn("process", "failed to check for a host shutdown", {{"error", state.error()}});
  }
  return state && state->output.starts_with("stopping");
}

void exit_if_stuck(asio::steady_timer* timer, std::function<std::string()> waits_for) {
  timer->expires_after(60s);  // as upstream's, and within the 90 s that systemd waits
  timer->async_wait([waits_for](boost::system::error_code ec) {
    if (ec) return;
    log::error("process", "graceful shutdown timed out, exiting now; no acknowledged write is lost",
               {{"waiting_for", waits_for()}});
    std::_Exit(1);
  });
}

std::string kubernetes_version() { return api::git_version() + "." SKIFF_VERSION; }

void hide_tokens(int argc, char** argv) {
  saved_command_line.assign(argv, argv + argc);
  const std::vector<std::string>& args = saved_command_line;
  for (std::size_t i = 1; i < args.size(); ++i) {
    for (const std::string flag : {"--token", "--agent-token", "--new-token"}) {
      if (args[i - 1] == flag) std::fill(argv[i], argv[i] + args[i].size(), '*');
      if (args[i].starts_with(flag + "=")) {
        std::fill(argv[i] + flag.size() + 1, argv[i] + args[i].size(), '*');
      }
    }
  }
}

const std::vector<std::string>& original_command_line() { return saved_command_line; }

Result<Watchdog::Options> watchdog_options() {
  Watchdog::Options options;
  if (const auto text = cmdutil::getenv_or_empty("SKIFF_WATCHDOG_SECONDS"); !text.empty()) {
    const auto seconds = parse_integer<std::uint16_t>(text);
    if (!seconds) return bad_request("SKIFF_WATCHDOG_SECONDS: expected a number from 0 to 65535");
    options.timeout = std::chrono::seconds(*seconds);
  }
  SKIFF_CHECK(add_systemd_keep_alive(options));
  return options;
}

}  // namespace skiff::daemon
