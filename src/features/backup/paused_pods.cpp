#include "paused_pods.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <filesystem>

#include "commands.hpp"
#include "skiff/api/wellknown/paused_pod.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::backup {
namespace {

constexpr Duration kFreezeTimeout = 10s;
constexpr Duration kStallTimeout = 30s;
constexpr Duration kAbandonedCheckPeriod = 5s;

std::string pods_directory(const std::string& data_dir) { return data_dir + "/kubelet/pods/"; }
std::string pause_lock_path(const std::string& data_dir) {
  return data_dir + "/kubelet/pause.lock";
}

// See cgroup-v1/freezer-subsystem.rst and cgroup-v2.rst of Linux.
struct PodCgroup {
  std::string pod;  // its UID
  std::string directory;

  bool is_unified() const { return cmdutil::path_exists(directory + "/cgroup.freeze"); }
  Result<void> write_state(const char* v1, const char* v2) const {
    const bool unified = is_unified();
    const std::string path = directory + (unified ? "/cgroup.freeze" : "/freezer.state");
    const UniqueFd file(::open(path.c_str(), O_WRONLY | O_CLOEXEC));
    const Result<void> written = file ? files::write_all(file.get(), unified ? v2 : v1, path)
                                      : errno_error(errno, "failed to open " + path);
    return cmdutil::path_exists(directory) ? written : Result<void>();  // the pod may have ended
  }
  Result<void> freeze() const { return write_state("FROZEN", "1"); }
  Result<void> thaw() const { return write_state("THAWED", "0"); }
  bool is_frozen() const {
    if (is_unified())
      return files::read_or_empty(directory + "/cgroup.events").contains("frozen 1");
    return files::read_or_empty(directory + "/freezer.state").starts_with("FROZEN");
  }
};

std::vector<std::filesystem::path> child_cgroups(const std::string& directory) {
  std::vector<std::filesystem::path> out;
  std::error_code ec;
  for (std::filesystem::directory_iterator it(directory, ec), end; !ec && it != end;
       it.increment(ec)) {
    if (std::error_code gone; it->is_directory(gone)) out.push_back(it->path());
  }
  return out;
}

// From "podUID", or from systemd's "...-podUID.slice" with underscores. "" for other names.
std::string pod_of_cgroup(std::string name) {
  if (name.ends_with(".slice")) {
    name = name.substr(name.rfind('-') + 1);
    name.erase(name.rfind('.'));
    std::ranges::replace(name, '_', '-');
  }
  return name.starts_with("pod") ? name.substr(3) : "";
}

// Searches, because the node's cgroup depends on its flags and on who has started it.
std::vector<PodCgroup> find_pod_cgroups(const Uids& pods) {
  if (pods.empty()) return {};
  sys::System& system = sys::real_system();
  Result<sys::CgroupLayout> layout = sys::detect_cgroup_layout(system);
  // `ip netns exec` hides the mounts. This is where the server then has them.
  if (!layout && sys::mount_cgroup_hierarchies(system, "/run/skiff/cgroup"))
    layout = sys::detect_cgroup_layout(system);
  if (!layout) return {};
  std::vector<std::filesystem::path> pending;
  for (const auto& hierarchy : layout->hierarchies) {
    if (layout->has("freezer") ? contains(hierarchy.controllers, "freezer") : hierarchy.unified)
      pending.emplace_back(hierarchy.mount_point);
  }
  std::vector<PodCgroup> out;
  while (!pending.empty()) {
    const std::filesystem::path directory = std::move(pending.back());
    pending.pop_back();
    if (const std::string pod = pod_of_cgroup(directory.filename()); pods.contains(pod)) {
      out.push_back({pod, directory});
    } else {
      std::ranges::move(child_cgroups(directory), std::back_inserter(pending));
    }
  }
  return out;
}

bool has_processes(const std::string& cgroup) {
  return !files::read_or_empty(cgroup + "/cgroup.procs").empty() ||
         std::ranges::any_of(child_cgroups(cgroup), has_processes);
}

enum class LockWait : std::uint8_t { wait, give_up };

Result<UniqueFd> lock_pauses(const std::string& data_dir, LockWait wait) {
  const std::string path = pause_lock_path(data_dir);
  UniqueFd lock(::open(path.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600));
  while (!lock || ::flock(lock.get(), LOCK_EX | (wait == LockWait::wait ? 0 : LOCK_NB)) != 0) {
    if (errno != EINTR) return errno_error(errno, "failed to lock " + path);
  }
  return lock;
}

// Each line of the file has a pod's UID and its cgroup. Returns whether it has any.
Result<bool> thaw_listed(const std::string& data_dir) {
  SKIFF_TRY(const std::string list, files::read(pause_lock_path(data_dir)));
  Result<void> all;
  for (std::string_view line : split(list, '\n')) {
    const std::string pod(next_token(line, ' '));
    if (line.empty()) continue;
    if (const Result<void> thawed = PodCgroup{pod, std::string(line)}.thaw(); !thawed) all = thawed;
  }
  // All of them, because a power cut can lose the list and keep a marker.
  for (const std::string& pod : files::list_or_empty(pods_directory(data_dir))) {
    const std::string directory = pods_directory(data_dir) + pod;
    std::error_code ec;
    std::filesystem::rename(directory + wellknown::kPausedFile, directory + wellknown::kResumedFile,
                            ec);
  }
  SKIFF_CHECK(all);
  return !list.empty();
}

// The list stays unless all are resumed.
Result<void> resume_listed(const std::string& data_dir, int lock) {
  SKIFF_TRY(const bool has_any, thaw_listed(data_dir));
  if (!has_any || ::ftruncate(lock, 0) == 0) return {};
  return errno_error(errno, "failed to write " + pause_lock_path(data_dir));
}

Result<void> announce_pause(const std::string& data_dir, int lock, const PodCgroup& cgroup) {
  SKIFF_CHECK(files::write_all(lock, fmt::format("{} {}\n", cgroup.pod, cgroup.directory),
                               pause_lock_path(data_dir)));
  const std::string marker = pods_directory(data_dir) + cgroup.pod + wellknown::kPausedFile;
  const UniqueFd file(::open(marker.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  if (file || errno == ENOENT) return {};
  return errno_error(errno, "failed to create " + marker);
}

Result<void> wait_until_frozen(const PodCgroup& cgroup, TimePoint deadline) {
  while (!cgroup.is_frozen() && cmdutil::path_exists(cgroup.directory)) {
    if (RealClock().now() > deadline) {
      return Error{Code::timeout, fmt::format("failed to pause the pod with the UID {}: one of its "
                                              "processes is waiting for a disk or a network mount",
                                              cgroup.pod)};
    }
    ::usleep(1'000);
    SKIFF_CHECK(cgroup.freeze());  // cgroup v1 can miss a process
  }
  return {};
}

// Reads the reports of the process that pauses the pods. Returns false if that has ended instead.
bool wait_for_stall(int socket) {
  for (pollfd input{socket, POLLIN, 0};;) {
    if (TEMP_FAILURE_RETRY(::poll(&input, 1, static_cast<int>(kStallTimeout / 1ms))) == 0)
      return true;
    if (char report = 0; ::read(socket, &report, 1) <= 0) return false;
  }
}

}  // namespace

std::map<std::string, Uids> volumes_by_pod(const std::string& data_dir) {
  std::map<std::string, Uids> out;
  for (const std::string& pod : files::list_or_empty(pods_directory(data_dir))) {
    const auto volumes = files::list_or_empty(pods_directory(data_dir) + pod + "/admitted-volumes");
    out[pod].insert(volumes.begin(), volumes.end());
  }
  return out;
}

Uids pods_using(const std::string& data_dir, const Uids& volumes) {
  Uids out;
  for (const auto& [pod, used] : volumes_by_pod(data_dir)) {
    if (std::ranges::find_first_of(used, volumes) != used.end()) out.insert(pod);
  }
  return out;
}

bool is_any_active(const std::string& data_dir, const Uids& pods) {
  const auto is_running = [](const PodCgroup& cgroup) { return has_processes(cgroup.directory); };
  if (std::ranges::any_of(find_pod_cgroups(pods), is_running)) return true;
  std::error_code ec;
  const std::string root = std::filesystem::canonical(pods_directory(data_dir), ec).string() + "/";
  const std::string table = files::read_or_empty("/proc/self/mountinfo", 8U << 20U);
  return std::ranges::any_of(sys::parse_mountinfo(table), [&](const sys::MountEntry& mount) {
    if (!mount.mount_point.starts_with(root)) return false;
    std::string_view rest = std::string_view(mount.mount_point).substr(root.size());
    return pods.contains(std::string(next_token(rest, '/'))) &&
           (rest.starts_with("volume-subpaths/") || rest.contains("~local-volume/"));
  });
}

Result<std::unique_ptr<PausedPods>> PausedPods::pause(const std::string& data_dir,
                                                      const Uids& pods) {
  std::unique_ptr<PausedPods> out(new PausedPods(data_dir));
  if (pods.empty()) return out;
  SKIFF_TRY(out->lock_, lock_pauses(data_dir, LockWait::wait));
  SKIFF_CHECK(resume_listed(data_dir, out->lock_.get()));
  std::vector<PodCgroup> cgroups = find_pod_cgroups(pods);
  std::erase_if(cgroups, [](const PodCgroup& cgroup) { return cgroup.is_frozen(); });
  if (cgroups.empty()) return out;
  SKIFF_CHECK(out->start_guard());
  for (const PodCgroup& cgroup : cgroups)
    SKIFF_CHECK(announce_pause(data_dir, out->lock_.get(), cgroup));
  const TimePoint start = out->since_.emplace(RealClock().now());
  for (const PodCgroup& cgroup : cgroups) SKIFF_CHECK(cgroup.freeze());
  for (const PodCgroup& cgroup : cgroups)
    SKIFF_CHECK(wait_until_frozen(cgroup, start + kFreezeTimeout));
  return out;
}

// Returns once the child ignores signals, which it shows by printing a line.
Result<void> PausedPods::start_guard() {
  const UniqueFd null(::open("/dev/null", O_RDWR | O_CLOEXEC));
  int ends[2];
  if (!null || ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return errno_error(errno, "failed to create a socket");
  guard_socket_.reset(ends[0]);
  UniqueFd theirs(ends[1]);
  SKIFF_TRY(guard_, sys::spawn_self({"skiff", kResumeCommand, data_dir_},
                                    {theirs.get(), theirs.get(), null.get()}));
  theirs.reset();
  char ready = 0;
  if (TEMP_FAILURE_RETRY(::read(guard_socket_.get(), &ready, 1)) == 1) return {};
  return Error{Code::internal, "failed to start the process that resumes pods after a crash"};
}

PausedPods::~PausedPods() {
  if (!lock_) return;
  if (const Result<void> resumed = resume_listed(data_dir_, lock_.get()); !resumed)
    log::error("backup", "failed to resume a pod", {{"error", resumed.error()}});
  if (guard_ == 0) return;
  ::kill(guard_, SIGKILL);
  TEMP_FAILURE_RETRY(::waitpid(guard_, nullptr, 0));
}

// The child waits for much longer than a second, so it cannot have given up between two reports.
Result<void> PausedPods::report_progress() {
  const TimePoint now = RealClock().now();
  if (!guard_socket_ || now < next_report_) return {};
  if (::send(guard_socket_.get(), "\n", 1, MSG_NOSIGNAL | MSG_DONTWAIT) < 0 && errno != EAGAIN) {
    return Error{Code::timeout,
                 fmt::format("its pods were resumed, because the snapshot stalled for {} seconds",
                             kStallTimeout / 1s)};
  }
  next_report_ = now + 1s;
  return {};
}

Duration PausedPods::elapsed() const { return since_ ? RealClock().now() - *since_ : Duration(); }

Result<int> resume_pods_main(cmdutil::CommandLine& line) {
  // A service manager sends these to all processes of the service.
  for (const int number : {SIGINT, SIGTERM, SIGHUP, SIGPIPE}) std::signal(number, SIG_IGN);
  SKIFF_TRY(const auto words, line.parse("usage: skiff resume-pods DATA_DIR\n", {1, 1}));
  SKIFF_CHECK(files::write_all(STDOUT_FILENO, "\n", "the standard output"));
  if (wait_for_stall(STDIN_FILENO)) {
    ::shutdown(STDIN_FILENO, SHUT_RDWR);  // first, so that the snapshot trusts nothing after it
    (void)thaw_listed(words[0]);          // it is repeated with the lock
  }
  SKIFF_TRY(const UniqueFd lock, lock_pauses(words[0], LockWait::wait));
  SKIFF_CHECK(resume_listed(words[0], lock.get()));
  return 0;
}

Task<void> resume_abandoned_pods(Env env, std::string data_dir) {
  IsolatedCalls calls(env);
  const auto resume = [data_dir]() -> Result<void> {
    const Result<UniqueFd> lock = lock_pauses(data_dir, LockWait::give_up);
    return lock ? resume_listed(data_dir, lock->get()) : Result<void>();
  };
  const std::filesystem::path path = pause_lock_path(data_dir);
  for (bool is_first = true;; is_first = false) {
    // The kernel has the size cached, so an idle server needs no thread for this.
    if (std::error_code ec; (std::filesystem::file_size(path, ec) != 0 || is_first) && !ec) {
      const Result<void> resumed = co_await calls.run("resume", IsolatedCalls::kNoLimit, resume);
      if (!resumed) log::error("backup", "failed to resume a pod", {{"error", resumed.error()}});
    }
    co_await env.clock->sleep_for(kAbandonedCheckPeriod);
  }
}

}  // namespace skiff::backup
