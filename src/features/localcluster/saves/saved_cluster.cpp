#include "saves/saved_cluster.hpp"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <functional>
#include <future>
#include <set>

#include "cluster/environment.hpp"
#include "cluster/image_cache.hpp"
#include "network/cluster_network.hpp"
#include "nodes/squash_mount.hpp"
#include "ports/host_ports.hpp"
#include "saves/background_flush.hpp"
#include "saves/layout.hpp"
#include "skiff/api/record.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/parallel_removal.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/process.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/program/membership/key_files.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {
namespace {

constexpr std::int64_t kSaveFormat = 1;
constexpr const char* kStagedPairRecord = "pairs";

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
  if (parent_process(parent_process(pid)) != namespace_init) return false;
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
      const std::vector<pid_t> tree = cluster_processes(supervisor_);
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
    const std::vector<pid_t> tree = cluster_processes(supervisor_);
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

// Suspends a local cluster, so that its files are those that a power cut would leave at one moment.
// Runs `work` while all nodes and pods are suspended. They continue afterwards, even if this
// process is killed; those that were paused before stay paused. Requires the ClusterLock and a
// single-threaded caller. Blocks.
Result<void> while_frozen(const LocalCluster& cluster, const std::function<Result<void>()>& work) {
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

std::string host_architecture() {
  utsname names{};
  ::uname(&names);
  return names.machine;
}

// A pod with a hostPath can replace these, and the host would then open another cluster's.
Result<void> refuse_linked_state(const std::string& data_dir) {
  std::vector<std::string> paths = {data_dir + "/pki"};
  for (const std::string& name : files::list_or_empty(data_dir)) {
    if (name.starts_with("state.db")) paths.push_back(fmt::format("{}/{}", data_dir, name));
  }
  for (const std::string& name : files::list_or_empty(data_dir + "/pki"))
    paths.push_back(fmt::format("{}/pki/{}", data_dir, name));
  for (const std::string& path : paths) {
    if (std::error_code ec; std::filesystem::is_symlink(path, ec)) {
      return bad_request(
          fmt::format("node-1{} in the cluster's directory is a symbolic link; remove it",
                      path.substr(data_dir.size())));
    }
  }
  return {};
}

// Runs `work` on the database in `data_dir`, with the keys there, which it creates if necessary.
// No thread is left afterwards.
template <class T>
Result<T> with_database(const std::string& data_dir, std::vector<std::string> server_flags,
                        const std::function<Task<Result<T>>(Env, store::SqliteOptions)>& work) {
  SKIFF_CHECK(refuse_linked_state(data_dir));
  server_flags.push_back("--data-dir=" + data_dir);
  SKIFF_TRY(const auto options, server::parse_server_options(server_flags));
  Result<T> out = Error{Code::canceled, "interrupted"};
  const auto open = [&](Env env) -> Task<Result<void>> {
    SKIFF_CO_TRY(const auto encryption,
                 membership::Encryption::open(env, options.membership.encryption));
    store::SqliteOptions sqlite;
    sqlite.path = data_dir + "/state.db";
    sqlite.encryptor = encryption->encryptor();
    out = co_await work(env, std::move(sqlite));
    co_return Result<void>();
  };
  SKIFF_CHECK(cmdutil::run_task(open));
  return out;
}

Result<void> check_can_be_saved(const LocalCluster& cluster, const LocalClusterSettings& settings) {
  SKIFF_TRY(const auto options, server::parse_server_options(settings.server_flags));
  if (options.membership.encryption.has_own_keys()) {
    return bad_request(
        "the cluster has its own encryption keys, but a save holds Secrets in the clear; use skiff "
        "snapshot save");
  }
  if (settings.servers() > 1) {
    return bad_request(fmt::format("the cluster has {} control plane nodes, but a save is for one",
                                   settings.servers()));
  }
  const bool uses_raft = daemon::NodeRecord::read(cluster.file("node-1")).datastore == "raft";
  if (options.membership.uses_sqlite() && !options.membership.cluster_init && !uses_raft) return {};
  return bad_request(
      "the cluster uses --datastore or --cluster-init, whose state only skiff snapshot save can "
      "copy");
}

Result<sys::Transfer> database_files(const sys::TreeEntry& entry) {
  for (const char* path :
       {"state.db", "state.db-wal", "state.db-mark", "pki", "pki/encryption.keys"}) {
    if (entry.path == path) return sys::Transfer::copy;
  }
  return sys::Transfer::skip;
}

Result<sys::Transfer> shared_files(const sys::TreeEntry&) { return sys::Transfer::share; }

std::string save_in(const std::string& cluster) { return cluster + "/" + kSaveDirectory; }

// No thread is left afterwards.
Result<void> side_by_side(const std::function<Result<void>()>& first,
                          const std::function<Result<void>()>& second) {
  std::future<Result<void>> other = std::async(std::launch::async | std::launch::deferred, first);
  SKIFF_CHECK(second());
  return other.get();
}

bool has_usable_keys(const std::string& data_dir) {
  return membership::check_key_files(data_dir) &&
         cmdutil::path_exists(data_dir + "/pki/encryption.keys");
}

struct SaveRecord {
  std::int64_t format = 0;
  std::string time, origin, architecture;

  void json_fields(api::JsonFields& f) {
    f("format", format);
    f("time", time);
    f("origin", origin);
    f("architecture", architecture);
  }
};

}  // namespace

Result<SavedCluster> SavedCluster::capture(const LocalCluster& cluster, const Staging& staging,
                                           const std::string& directory,
                                           const std::optional<std::string>& home) {
  SavedCluster out;
  out.directory = directory;
  out.origin = real_directory(cluster);
  out.time = RealClock().wall();
  SKIFF_TRY(out.settings, cluster.settings());
  SKIFF_CHECK(check_can_be_saved(cluster, out.settings));
  std::vector<std::string>& ports = out.settings.original_registry_ports;
  const std::string port = fmt::to_string(out.settings.registry_port);
  if (std::ranges::count(ports, port) == 0) ports.push_back(port);
  const std::string database = staging.file("database");
  const sys::TreeSave save{.live = cluster.directory(),
                           .record = cluster.file(kPairRecordFile),
                           .target = directory,
                           .new_record = staging.file(kStagedPairRecord),
                           .home = home.value_or(directory)};
  sys::SettledTime settled;
  const auto copy = [&]() -> Result<void> {
    SKIFF_CHECK(sys::copy_tree(cluster.file("node-1"), database, database_files));
    return save.run(settled, saved_files);
  };
  const auto copy_frozen = [&] {
    return while_frozen(cluster, [&] { return run_as_cluster_root(copy); });
  };
  if (home) {
    SKIFF_TRY(settled, sys::settle_change_times(save.live));
    SKIFF_CHECK(while_flushing(save.live, copy_frozen));
  } else {
    SKIFF_CHECK(copy_frozen());
  }
  SKIFF_TRY(out.state, with_database<backup::ClusterState>(database, out.settings.server_flags,
                                                           backup::read_database));
  backup::remove_published_keys(out.state);
  return out;
}

Result<SavedCluster> SavedCluster::read(const std::string& directory) {
  SKIFF_TRY(const auto record, api::read_record<SaveRecord>(directory + "/" + kSaveRecordFile));
  if (record.format != kSaveFormat) {
    return invalid("the cluster was saved by a newer version of skiff");
  }
  if (const std::string& saved = record.architecture; saved != host_architecture()) {
    return invalid("the cluster's images are for " + saved + ", not " + host_architecture());
  }
  SavedCluster out;
  out.directory = directory;
  out.origin = record.origin;
  SKIFF_TRY(out.time, parse_time(record.time));
  SKIFF_TRY(out.settings, LocalCluster::at(directory).settings());
  if (out.origin.size() < 2 || !out.origin.starts_with('/') || out.settings.nodes < 1 ||
      out.settings.nodes > kMaxMachines) {
    return invalid("the saved cluster has an invalid directory or number of nodes");
  }
  SKIFF_TRY(out.state, backup::read_snapshot(directory + "/" + kSaveSnapshotFile, {}));
  return out;
}

Result<void> SavedCluster::write() const {
  const SaveRecord record{kSaveFormat, format_time(time), origin, host_architecture()};
  SKIFF_CHECK(backup::write_snapshot(state, directory + "/" + kSaveSnapshotFile, {}, time));
  SKIFF_CHECK(LocalCluster::at(directory).save(settings));
  return files::write_private(directory + "/" + kSaveRecordFile, api::record_json(record) + "\n");
}

Result<void> SavedCluster::share_into(const std::string& to) {
  SKIFF_CHECK(run_as_cluster_root([&] { return sys::copy_tree(directory, to, shared_files); }));
  directory = to;
  return {};
}

Result<PodNames> SavedCluster::restore_database(const std::string& staged,
                                                const LocalCluster& cluster,
                                                store::Revision min_revision) const {
  backup::ClusterState restarted = state;
  relocate_objects(restarted, origin, real_directory(cluster));
  PodNames ready = mark_as_restarted(restarted, settings, RealClock().wall());
  const auto build = [&](Env env, store::SqliteOptions sqlite) {
    return backup::build_database(env, std::move(sqlite), std::move(restarted.records),
                                  std::max(min_revision, state.revision));
  };
  SKIFF_CHECK(files::make_private_directory(staged + "/node-1"));
  SKIFF_CHECK(with_database<void>(staged + "/node-1", settings.server_flags, build));
  return ready;
}

// If this fails, the earlier record stays, and is still true.
void keep_pair_record(const Staging& staging, const LocalCluster& cluster) {
  ::rename(staging.file(kStagedPairRecord).c_str(), cluster.file(kPairRecordFile).c_str());
}

Result<RestoredFiles> RestoredFiles::stage(const SavedCluster& saved, const std::string& home,
                                           const std::optional<LocalCluster>& replaced,
                                           const Staging& staging, const std::string& staged) {
  const sys::TreeRestore restore{.saved = saved.directory,
                                 .home = home,
                                 .live = replaced ? replaced->directory() : "",
                                 .record = replaced ? replaced->file(kPairRecordFile) : "",
                                 .target = staged,
                                 .scratch = staging.file("restore")};
  const auto copy = [&] { return restore.copy_changed(saved_files); };
  SKIFF_CHECK(while_flushing(saved.directory, [&] { return run_as_cluster_root(copy); }));
  return RestoredFiles(restore);
}

Result<void> RestoredFiles::complete() const {
  const auto share_own_save = [&]() -> Result<void> {
    const std::string own = save_in(restore_.live);
    if (restore_.live.empty() || !cmdutil::path_exists(own)) return {};
    return sys::copy_tree(own, save_in(restore_.target), shared_files);
  };
  return run_as_cluster_root([&]() -> Result<void> {
    SKIFF_CHECK(side_by_side(share_own_save, [&] { return restore_.add_unchanged(); }));
    SKIFF_TRY(const auto stores, stores_in(restore_.target));
    for (const std::string& store : stores) SKIFF_CHECK(runtime::keep_stored_tags(store));
    return {};
  });
}

// The cluster is whole without the record, and Staging reports what cannot be removed.
void RestoredFiles::record(const LocalCluster& cluster) const {
  const std::string& old = restore_.target;
  const auto remove_save = [&] { return sys::remove_tree_in_parallel(save_in(old)); };
  const auto remove_others = [&]() -> Result<void> {
    for (const std::string& name : files::list_or_empty(old)) {
      if (name != kSaveDirectory) SKIFF_CHECK(sys::remove_tree_in_parallel(old + "/" + name));
    }
    return restore_.write_record(cluster.directory(), cluster.file(kPairRecordFile));
  };
  (void)run_as_cluster_root([&] { return side_by_side(remove_save, remove_others); });
}

Result<WallTime> time_of_save(const std::string& directory) {
  SKIFF_TRY(const auto record, api::read_record<SaveRecord>(directory + "/" + kSaveRecordFile));
  return parse_time(record.time);
}

Result<std::optional<store::Revision>> carry_over(const LocalCluster& cluster,
                                                  const std::string& staged) {
  const std::string server_dir = cluster.file("node-1");
  SKIFF_CHECK(refuse_linked_state(server_dir));
  const bool keeps_keys = has_usable_keys(server_dir);
  if (!keeps_keys) print_err("warning: the cluster's keys are damaged; creating new ones\n");
  const auto kept = [&](const sys::TreeEntry& entry) {
    const bool is_key =
        entry.path == "kubeconfig" || entry.path == "pki" || entry.path.starts_with("pki/");
    return (is_key && keeps_keys) || outlives_reset(entry.path) ? sys::Transfer::share
                                                                : sys::Transfer::skip;
  };
  if (cmdutil::path_exists(server_dir)) {
    SKIFF_CHECK(
        run_as_cluster_root([&] { return sys::copy_tree(server_dir, staged + "/node-1", kept); }));
  }
  const auto of_host = [](const sys::TreeEntry& entry) {
    const bool is_address = entry.path == kPortRecordsFile || entry.path == kNetworkRecordFile;
    return entry.path == kProxyFile || is_address ? sys::Transfer::share : sys::Transfer::skip;
  };
  SKIFF_CHECK(sys::copy_tree(cluster.directory(), staged, of_host));
  if (!keeps_keys) return std::optional<store::Revision>();
  const auto old = with_database<backup::ClusterState>(server_dir, {}, backup::read_database);
  return old ? std::optional<store::Revision>(old->revision) : std::nullopt;
}

Result<void> run_as_cluster_root(const std::function<Result<void>()>& work) {
  daemon::raise_file_limit();
  const IdMappings mappings = find_id_mappings();
  if (!mappings.rootless) return work();
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0)
    return errno_error(errno, "failed to create a pipe");
  const UniqueFd reader(ends[0]);
  const UniqueFd writer(ends[1]);
  std::fflush(nullptr);
  const auto child = [&] {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    const Result<void> done = work();
    // The pipe is read only after the exit. If this fails, the exit code still reports the error.
    if (!done)
      (void)files::write_all(writer.get(), done.error().message.substr(0, PIPE_BUF), "a pipe");
    return done ? 0 : 1;
  };
  SKIFF_TRY(const int code, run_as_namespace_root(mappings, 0, child));
  if (code == 0) return {};
  std::string message(64U << 10U, '\0');
  const ssize_t size = ::read(reader.get(), message.data(), message.size());
  if (size <= 0) return Error{Code::internal, "the process that copies the files was killed"};
  message.resize(static_cast<std::size_t>(size));
  return Error{Code::internal, message};
}

}  // namespace skiff::localcluster
