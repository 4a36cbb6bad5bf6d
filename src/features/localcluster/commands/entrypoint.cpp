// The first process of the container image. It runs one skiff command, and after `skiff up` it
// stays until the container is stopped. The supervisor cannot take this role, because `skiff reset`
// replaces it.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <fstream>

#include "commands/commands.hpp"
#include "ports/owner_ports.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/shutdown.hpp"

namespace skiff::localcluster {
namespace {

// A node expects what an init system provides: shared mounts, and a /run that is empty at each
// start. What the engine has mounted in /run stays visible.
Result<void> prepare_container_mounts() {
  const UniqueFd original(::open("/run", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (::mount("tmpfs", "/run", "tmpfs", MS_NOSUID | MS_NODEV, "mode=755") != 0) {
    return Error{Code::forbidden, errno_error(errno, "failed to mount /run").message +
                                      "; run the container as root, with --privileged"};
  }
  std::error_code ec;
  const std::string covered = fmt::format("/proc/self/fd/{}", original.get());
  for (const auto& entry : std::filesystem::directory_iterator(covered, ec)) {
    const std::string target = "/run/" + entry.path().filename().string();
    if (entry.is_directory(ec)) {
      std::filesystem::create_directory(target, ec);
    } else {
      std::ofstream(target).close();
    }
    if (::mount(entry.path().c_str(), target.c_str(), nullptr, MS_BIND | MS_REC, nullptr) != 0)
      return errno_error(errno, "failed to mount " + target);
  }
  if (::mount("none", "/", nullptr, MS_REC | MS_SHARED, nullptr) == 0) return {};
  return errno_error(errno, "failed to make the container's mounts shared");
}

// A cluster that runs in another PID namespace would appear to be stopped.
Result<UniqueFd> lock_container_volume() {
  const std::string path = cmdutil::default_data_dir() + "/container.lock";
  UniqueFd fd(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!fd && ::geteuid() == 0) return errno_error(errno, "failed to open " + path);
  if (!fd || ::flock(fd.get(), LOCK_EX | LOCK_NB) == 0) return Result<UniqueFd>(std::move(fd));
  return Error{Code::conflict, "another container uses this volume; run the command in that one"};
}

// In a session of its own, or Ctrl-C would reach it both directly and through this process.
Result<pid_t> spawn_skiff(std::vector<std::string> args, int input = -1) {
  args.insert(args.begin(), "/bin/skiff");
  return sys::spawn_program(std::move(args), {.streams = {input, -1, -1},
                                              .group = sys::SpawnOptions::Group::new_session});
}

// The log itself may be removed with the container. Each line is preceded by a line break.
std::string cluster_log_tail(const LocalCluster& cluster) {
  constexpr std::streamoff kBytes = 2000;
  std::ifstream in(cluster.file("log"));
  if (!in.seekg(-kBytes, std::ios::end).ignore(kBytes, '\n')) in.clear();  // it is shorter
  std::string out;
  for (std::string line; std::getline(in, line);) out += "\n" + line;
  return out;
}

bool is_dashboard_served() {
  const UniqueFd lock(::open(kImageDashboardLock, O_RDWR | O_CLOEXEC));
  return lock && ::lockf(lock.get(), F_TEST, 0) != 0;
}

// Reaps orphans and handles signals while it waits.
class ContainerInit {
 public:
  ContainerInit() {
    sigemptyset(&signals_);
    for (const int number : {SIGCHLD, SIGHUP, SIGINT, SIGTERM}) sigaddset(&signals_, number);
    ::sigprocmask(SIG_BLOCK, &signals_, nullptr);
  }

  // Returns the command's exit code.
  Result<int> run(std::vector<std::string> args) {
    SKIFF_TRY(command_, spawn_skiff(std::move(args)));
    while (command_ != 0) poll();
    return exit_code_;
  }

  // Serves the dashboard until the container is stopped. Fails if the cluster ends by itself.
  Result<void> serve(const LocalCluster& cluster) {
    SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
    const UniqueFd null(::open("/dev/null", O_RDONLY | O_CLOEXEC));
    const std::vector<std::string> dashboard = {"open", cluster.name(), "--address",
                                                owner_ports_address(settings)};
    SKIFF_TRY(dashboard_, spawn_skiff(dashboard, null.get()));
    // The delay lets a user's `skiff open` take the port over, and slows repeated failures.
    constexpr int kPollsBeforeRestart = 5;
    for (int unserved = 0; !stopping_; poll()) {
      if (dashboard_ != 0 || cluster.supervisor() == 0 || is_dashboard_served()) {
        unserved = 0;
      } else if (++unserved % kPollsBeforeRestart == 0) {
        SKIFF_TRY(dashboard_, spawn_skiff(dashboard, null.get()));
      }
      // A supervisor that was asked to stop removes this file. A new one may start meanwhile.
      if (cluster.supervisor() == 0 && cmdutil::path_exists(cluster.file("ports")) &&
          cluster.supervisor() == 0) {
        return unavailable("the cluster has ended unexpectedly; its log ends with:" +
                           cluster_log_tail(cluster));
      }
    }
    return {};
  }

 private:
  // Waits up to a second for a signal. With `docker run --init`, supervisors are not children.
  void poll() {
    const timespec timeout{.tv_sec = 1};
    const int number = ::sigtimedwait(&signals_, nullptr, &timeout);
    if (number == SIGINT || number == SIGTERM) {
      if (std::exchange(stopping_, true)) return;
      std::ofstream(daemon::kShutdownMarker).close();  // pods end with the container
    }
    if (number > 0 && number != SIGCHLD && command_ != 0) ::kill(command_, number);
    int status = 0;
    for (pid_t pid = 0; (pid = ::waitpid(-1, &status, WNOHANG)) > 0;) {
      if (pid == dashboard_) dashboard_ = 0;
      if (pid != command_) continue;
      command_ = 0;
      exit_code_ = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    }
  }

  sigset_t signals_{};
  pid_t command_ = 0;
  pid_t dashboard_ = 0;
  int exit_code_ = 0;
  bool stopping_ = false;
};

}  // namespace

Result<int> entrypoint_main(cmdutil::CommandLine& line) {
  line.set_name("skiff");
  if (!in_container_image()) return bad_request("this is not skiff's container image");
  ContainerInit init;
  const std::vector<std::string>& args = line.args();
  const std::string command = args.empty() ? "" : args.front();
  // Other commands may need no privileges.
  if (const Result<void> mounted = prepare_container_mounts(); !mounted) {
    const bool starts_cluster = command == "up" && args.back() != "--help";
    if (starts_cluster || mounted.error().code != Code::forbidden) return mounted.error();
  }
  SKIFF_TRY(const UniqueFd lock, lock_container_volume());
  SKIFF_TRY(const int code, init.run(args));
  for (const LocalCluster& cluster : LocalCluster::all()) {
    if (cluster.supervisor() == 0) continue;
    const Result<void> served = code == 0 ? init.serve(cluster) : Result<void>();
    const std::vector<std::string> stop_all = {"stop", "--all"};
    SKIFF_TRY(const int stopped, init.run(stop_all));
    if (!served) return served.error();
    return code != 0 ? code : stopped;
  }
  return code;
}

}  // namespace skiff::localcluster
