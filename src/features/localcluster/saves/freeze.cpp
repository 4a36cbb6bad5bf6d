#include "saves/freeze.hpp"

#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <set>

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/system.hpp"
#include "squash_mount.hpp"

namespace skiff::localcluster {
namespace {

// Whether no thread of the process can still change a file.
bool is_suspended(pid_t pid) {
  const std::string tasks = fmt::format("/proc/{}/task/", pid);
  return std::ranges::all_of(files::list_or_empty(tasks), [&](const std::string& thread) {
    const Result<std::string> stat = files::read(tasks + thread + "/stat");
    const std::size_t name_end = stat ? stat->rfind(") ") : std::string::npos;
    return name_end == std::string::npos ||  // it has exited
           std::string_view("TtZX").find((*stat)[name_end + 2]) != std::string_view::npos;
  });
}

// A process cannot stop while it waits for this server, which changes only the host's files.
// Any process can take its name, but those of pods are not children of a node's init process.
bool serves_squash_mount(pid_t pid, pid_t namespace_init) {
  if (cmdutil::parent_process(cmdutil::parent_process(pid)) != namespace_init) return false;
  const Result<std::string> name = files::read(fmt::format("/proc/{}/comm", pid));
  return name && *name == kSquashProcessName + std::string("\n");
}

// Uses signals, because a rootless cluster may have no cgroups.
class Freezer {
 public:
  explicit Freezer(pid_t supervisor) : supervisor_(supervisor) {}
  Freezer(const Freezer&) = delete;
  ~Freezer() { thaw(); }

  // Returns a process that does not stop, or 0.
  pid_t freeze() {
    constexpr Duration kMaxWait = 32s;
    // A process can wait for one that is stopped, as vfork(2) does, so a failed attempt is undone.
    for (Backoff backoff(250ms, kMaxWait);;) {
      const Duration wait = backoff.next();
      const pid_t running = try_freeze(wait);
      if (running == 0) return 0;
      thaw();
      if (wait >= kMaxWait) return running;
      ::usleep(10'000);
    }
  }

 private:
  pid_t try_freeze(Duration wait) {
    const RealClock clock;
    const TimePoint deadline = clock.now() + wait;
    // Ends with a pass that finds the processes of the previous one, and all of them suspended.
    for (std::vector<pid_t> previous;; ::usleep(1'000)) {
      const std::vector<pid_t> tree = cmdutil::process_tree(supervisor_);
      pid_t running = 0;
      // The supervisor and the namespace init go on, so that clients wait and do not fail.
      for (std::size_t i = 2; i < tree.size(); ++i) {
        if (is_suspended(tree[i]) || serves_squash_mount(tree[i], tree[1])) continue;
        running = tree[i];
        stopped_.insert(running);
        ::kill(running, SIGSTOP);
      }
      if (running == 0 && tree == previous) return 0;
      if (running != 0 && clock.now() > deadline) return running;
      previous = running == 0 ? tree : std::vector<pid_t>();
    }
  }

  // Children first, so that their parents find them running.
  void thaw() {
    const std::vector<pid_t> tree = cmdutil::process_tree(supervisor_);
    for (auto pid = tree.rbegin(); pid != tree.rend(); ++pid) {
      if (stopped_.contains(*pid)) ::kill(*pid, SIGCONT);
    }
    stopped_.clear();
  }

  pid_t supervisor_;
  std::set<pid_t> stopped_;
};

// Reports the result of Freezer::freeze(), and thaws the cluster when the other end is closed.
void hold_frozen(pid_t supervisor, int channel) {
  ::setsid();
  for (const int number : {SIGINT, SIGTERM, SIGHUP}) std::signal(number, SIG_IGN);
  Freezer freezer(supervisor);
  pid_t running = freezer.freeze();
  if (::send(channel, &running, sizeof running, MSG_NOSIGNAL) < 0) return;
  while (::recv(channel, &running, sizeof running, 0) < 0 && errno == EINTR) {
  }
}

}  // namespace

Result<void> while_frozen(const cmdutil::LocalCluster& cluster,
                          const std::function<Result<void>()>& work) {
  const pid_t supervisor = cluster.supervisor();
  if (supervisor == 0) return work();
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
    return errno_error(errno, "failed to create a socket");
  }
  UniqueFd ours(ends[0]);
  UniqueFd theirs(ends[1]);
  // The child inherits the ClusterLock, so other commands wait until the cluster runs again.
  const pid_t child = ::fork();
  if (child < 0) return errno_error(errno, "failed to start a process");
  if (child == 0) {
    ours.reset();
    hold_frozen(supervisor, theirs.get());
    ::_exit(0);
  }
  theirs.reset();
  const ScopeExit thaw([&] {
    ours.reset();
    ::waitpid(child, nullptr, 0);
  });
  pid_t running = 0;
  if (::recv(ours.get(), &running, sizeof running, 0) <= 0) {
    return unavailable("failed to suspend the cluster; run skiff resume " + cluster.name());
  }
  if (running == 0) return work();
  return Error{Code::timeout,
               fmt::format("failed to suspend process {}; run skiff stop {} and try again", running,
                           cluster.name())};
}

}  // namespace skiff::localcluster
