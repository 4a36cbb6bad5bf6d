#include "nodes/machine.hpp"

#include <fcntl.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>
#include <string>

#include "cluster/environment.hpp"
#include "cluster/layer_services.hpp"
#include "network/cluster_network.hpp"
#include "network/host_names.hpp"
#include "nodes/host_files.hpp"
#include "nodes/locked_mount.hpp"
#include "nodes/mount_points.hpp"
#include "nodes/squash_mount.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/lib/linux/mount_attributes.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/node/runtime/image_host.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/shutdown.hpp"

namespace skiff::localcluster {
namespace {

using netlink::Prefix;
namespace fs = std::filesystem;

// The root file system of a local cluster's node. It is a directory of the cluster, so that
// /var/log and hostPath volumes are private to the node and are deleted with it. The host's
// files come from plan_mounts().

constexpr const char* kCopiedFiles[] = {"/etc/passwd",      "/etc/group",     "/etc/os-release",
                                        "/etc/ld.so.cache", "/etc/localtime", "/etc/services",
                                        "/etc/protocols",   "/etc/netconfig"};
// Those that skiff needs, and those that scripts and hostPath volumes expect on any Linux machine.
constexpr const char* kNodeDirectories[] = {"/etc",     "/home",    "/media",  "/mnt", "/opt",
                                            "/proc",    "/root",    "/run",    "/srv", "/tmp",
                                            "/var/lib", "/var/log", "/var/tmp"};

// Returns 0 or a negative errno.
int make_tree_read_only(sys::System& system, const fs::path& target) {
  mount_attr attributes{};
  attributes.attr_set = MOUNT_ATTR_RDONLY;
  int r = system.mount_setattr(AT_FDCWD, target.c_str(), AT_RECURSIVE, attributes);
  if (r != -ENOSYS) return r;
  std::error_code ec;
  const std::string top = fs::canonical(target, ec);
  if (ec) return -ec.value();
  std::string table;
  r = system.read_file("/proc/self/mountinfo", table, 8U << 20U);
  for (const sys::MountEntry& entry : sys::parse_mountinfo(table)) {
    if (r < 0 || !(entry.mount_point + "/").starts_with(top + "/")) continue;
    r = sys::remount_read_only(system, entry.mount_point.c_str());
  }
  return r;
}

// These hold the data and the terminals of the host's programs, and no hardware.
Result<void> cover_host_data_in_devices() {
  constexpr struct {
    const char *path, *type, *options;
  } kCovers[] = {{"/dev/shm", "tmpfs", "mode=1777"},
                 {"/dev/hugepages", "tmpfs", "mode=755"},
                 {"/dev/mqueue", "mqueue", ""},
                 {"/dev/pts", "devpts", "newinstance,ptmxmode=0666,mode=0620"}};
  for (const auto& cover : kCovers) {
    const int r =
        sys::real_system().mount(cover.type, cover.path, cover.type, MS_NOSUID, cover.options);
    if (r < 0 && r != -ENOENT)
      return errno_error(-r, fmt::format("failed to mount {}", cover.path));
  }
  return {};
}

Result<void> bind_into_node(NodeMount mount, const std::string& host_root) {
  mount.source.insert(0, host_root);
  std::error_code ec;
  const fs::path target = mount.target;
  SKIFF_CHECK(allow_mount_point(target));
  if (fs::is_directory(mount.source, ec)) {
    fs::create_directories(target, ec);
  } else if (!cmdutil::path_exists(target)) {
    fs::create_directories(target.parent_path(), ec);
    std::ofstream(target).close();
  }
  sys::System& system = sys::real_system();
  int r = system.mount(mount.source.c_str(), target.c_str(), nullptr, MS_BIND | MS_REC, nullptr);
  if (r >= 0 && mount.read_only) r = make_tree_read_only(system, target);
  if (r < 0) return errno_error(-r, "failed to mount " + mount.target);
  // Locking takes time, and without root, the host's permissions protect its system directories.
  const bool is_owned = ::access(mount.source.c_str(), W_OK) == 0;
  return mount.read_only && (is_owned || !is_system_path(target)) ? lock_mount(target)
                                                                  : Result<void>();
}

Result<void> hide_file(const std::string& path) {
  constexpr const char* kEmpty = "/run/empty";
  if (!cmdutil::path_exists(path)) return {};
  std::ofstream(kEmpty).close();
  SKIFF_CHECK(bind_into_node({kEmpty, path, true}, ""));
  ::unlink(kEmpty);
  return {};
}

// The contents of the node's /etc, by path.
std::map<std::string, std::string> plan_etc(const LocalCluster& cluster,
                                            const LocalClusterSettings& settings,
                                            const std::string& node) {
  std::map<std::string, std::string> out;
  for (const char* path : kCopiedFiles) {
    if (auto text = files::read(path)) out[path] = std::move(*text);
  }
  // The host's own entries come through DNS (host_names.hpp).
  out["/etc/hosts"] = std::string("127.0.0.1 localhost\n::1 localhost\n") +
                      host_address(node_networks().front().v6).to_string() + " " + kHostName +
                      "\n" + machine_address(static_cast<int>(node_number(node))) + " " + node +
                      "\n";
  for (int n = 1; n <= std::ssize(settings.node_settings); ++n)
    out["/etc/hosts"] += machine_address(n) + " " + settings.name_of_node(n) + "\n";
  out["/etc/hostname"] = settings.name_of_node(node_number(node)) + "\n";
  out["/etc/machine-id"] = pki::sha256_hex(cluster.file(node)).substr(0, 32) + "\n";
  return out;
}

Result<void> change_root(const std::string& root, const std::string& host_root) {
  std::error_code ec;
  fs::create_directories(root + host_root, ec);
  sys::System& system = sys::real_system();
  int r = system.mount("none", "/", nullptr, MS_REC | MS_SLAVE, nullptr);
  if (r >= 0) r = system.mount(root.c_str(), root.c_str(), nullptr, MS_BIND, nullptr);
  if (r >= 0) r = system.pivot_root(root.c_str(), (root + host_root).c_str());
  if (r >= 0) r = system.change_directory("/");
  if (r < 0) return errno_error(-r, "failed to change the root to " + root);
  for (const char* path : kNodeDirectories) {
    fs::create_directories(path, ec);
    if (ec) return errno_error(ec.value(), "failed to create " + root + path);
  }
  for (const char* path : {"/tmp", "/var/tmp"}) ::chmod(path, 01777);
  fs::create_directory_symlink("../run", "/var/run", ec);  // exists after the first start
  r = system.mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr);
  if (r < 0) return errno_error(-r, "failed to mount /proc");
  r = system.mount("tmpfs", "/run", "tmpfs", MS_NOSUID | MS_NODEV, "mode=755");
  return r < 0 ? errno_error(-r, "failed to mount /run") : Result<void>();
}

Result<void> detach_host_root(const LocalCluster& cluster, const std::string& host_root) {
  // The settings, the save and the executable decide what the next start shares and runs.
  const int r = sys::remount_read_only(sys::real_system(), cluster.directory().c_str());
  if (r < 0) return errno_error(-r, "failed to make " + cluster.directory() + " read-only");
  SKIFF_CHECK(hide_file(cluster.file(kProxyFile)));
  SKIFF_CHECK(lock_mount(cluster.directory()));
  if (::umount2(host_root.c_str(), MNT_DETACH) != 0)
    return errno_error(errno, "failed to unmount the host's file system");
  ::rmdir(host_root.c_str());
  ::rmdir(kHostRoot);  // if it is the empty mount point of an earlier version
  return {};
}

// The manifests of CSI drivers and device plugins name this path. A mount of the user at this very
// path takes precedence.
Result<void> link_kubelet_root(const fs::path& root, const std::vector<NodeMount>& mounts) {
  const std::string link = kKubeletLink;
  std::error_code ec;
  if (fs::is_symlink(link, ec)) fs::remove(link, ec);
  const auto is_at_link = [&](const auto& m) { return cmdutil::normal_path(m.target) == link; };
  if (cmdutil::path_exists(link) || std::ranges::any_of(mounts, is_at_link)) return {};
  fs::create_directory_symlink(root.lexically_relative("/var/lib"), link, ec);
  return ec ? errno_error(ec.value(), "failed to create " + link) : Result<void>();
}

// Makes the directory of `node` the root of the caller's mount namespace, which must be its own.
Result<void> enter_node_root(const LocalCluster& cluster, const LocalClusterSettings& settings,
                             const std::string& node) {
  SKIFF_TRY(const auto mounts, plan_mounts(cluster, settings, node_number(node)));
  // No link that a pod has left in the node's root can lead to this name.
  const std::string host_root = "/.host-" + SystemRandom().uuid();
  const auto etc = plan_etc(cluster, settings, node);
  SKIFF_CHECK(change_root(cluster.file(node) + "/root", host_root));
  for (const auto& [path, text] : etc) {
    if (!(std::ofstream(path) << text << std::flush))
      return errno_error(errno, "failed to write " + path);
  }
  std::error_code ec;
  fs::remove("/etc/resolv.conf", ec);
  fs::create_symlink(cluster.file(kNodeResolvConf), "/etc/resolv.conf", ec);
  if (ec) return errno_error(ec.value(), "failed to create /etc/resolv.conf");
  SKIFF_CHECK(link_kubelet_root(cluster.file(node + "/kubelet"), mounts));
  // The first one is skiff's. The user may name the host's /dev as well.
  const auto devices = std::ranges::find(mounts, kDevices, &NodeMount::target);
  for (const NodeMount& mount : mounts) {
    SKIFF_CHECK(bind_into_node(mount, host_root));
    if (&mount == std::to_address(devices)) SKIFF_CHECK(cover_host_data_in_devices());
    if (mount.squash) SKIFF_CHECK(mount_squashed(mount.target, static_cast<uid_t>(settings.user)));
  }
  SKIFF_CHECK(detach_host_root(cluster, host_root));
  // For the mount propagation of pods. These mounts remain slaves, so none reaches the host.
  const int r = sys::real_system().mount("none", "/", nullptr, MS_REC | MS_SHARED, nullptr);
  return r < 0 ? errno_error(-r, "failed to make the node's mounts shared") : Result<void>();
}

Result<void> join_cgroups(const std::vector<std::string>& files) {
  for (const std::string& file : files) {
    if (int r = sys::real_system().write_file(file.c_str(), "0"); r < 0) {
      return errno_error(-r, "failed to join the cgroup " + file);
    }
  }
  return {};
}

Result<void> configure_network(const MachineStart& start) {
  if (int r = sys::real_system().loopback_up(); r < 0)
    return errno_error(-r, "failed to bring up the loopback interface");
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto eth0, route.link("eth0"));
  if (bridge_networks().back().v6) {
    for (const char* link : {"all", "eth0"}) SKIFF_CHECK(enable_ipv6(link));
  }
  SKIFF_CHECK(route.change_link(eth0.index, netlink::LinkChange{.up = true}));
  for (const ClusterNetwork& network : bridge_networks()) {
    const Prefix address{network.machine(start.number), network.machines().length};
    SKIFF_CHECK(route.add_address(eth0.index, address));
    SKIFF_CHECK(route.add_route({.gateway = network.bridge(), .interface = eth0.index}));
  }
  return {};
}

Result<void> redirect_output_to(const std::string& path) {
  const UniqueFd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  if (!fd) return errno_error(errno, "failed to open " + path);
  for (const int stream : {STDOUT_FILENO, STDERR_FILENO}) ::dup2(fd.get(), stream);
  return {};
}

Result<void> set_up(const MachineStart& start) {
  ::prctl(PR_SET_NAME, "skiff-machine");
  const LocalCluster cluster = LocalCluster::at(start.directory);
  SKIFF_CHECK(redirect_output_to(cluster.file("log")));
  SKIFF_CHECK(join_cgroups(start.cgroup_files));
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  UniqueFd layers;
  if (!settings.image_cache) {
    SKIFF_TRY(layers, runtime::listen_at(layer_socket(cluster, settings, start.number)));
  }
  SKIFF_CHECK(enter_node_root(cluster, settings, start.name));
  if (layers) {
    const std::string store = cluster.file(start.name + "/images");
    SKIFF_CHECK(runtime::start_layer_service(std::move(layers), store, ""));
  }
  if (int r = sys::real_system().set_hostname(settings.name_of_node(start.number)); r < 0) {
    return errno_error(-r, "failed to set the host name");
  }
  return configure_network(start);
}

// The node's process, and whether the machine is shutting down. Shared with the signal handler.
volatile std::sig_atomic_t node_process = 0;
volatile std::sig_atomic_t machine_stopping = 0;

void shut_down_machine(int) {
  if (node_process <= 0) ::_exit(0);
  const int saved = errno;
  machine_stopping = 1;
  ::close(::open(daemon::kShutdownMarker, O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
  ::kill(node_process, SIGTERM);
  errno = saved;
}

// Waits for `pid` and reaps other processes, because PID 1 inherits all orphans.
int wait_for_command(pid_t pid) {
  for (;;) {
    int status = 0;
    const pid_t ended = ::waitpid(-1, &status, 0);
    if (ended < 0 && errno != EINTR) return 0;
    if (ended == pid) return status;
  }
}

}  // namespace

int run_machine(const MachineStart& start) {
  std::signal(SIGTERM, shut_down_machine);
  const sigset_t none{};
  ::sigprocmask(SIG_SETMASK, &none, nullptr);
  if (const Result<void> ready = set_up(start); !ready) {
    print_err("skiff: {}: {}\n", start.name, ready.error().message);
    return 1;
  }
  const RealClock clock;
  constexpr Duration kMinUptime = 5s;   // a process that exits sooner has failed to start
  constexpr int kMaxEarlyCrashes = 20;  // it takes two to quarantine an object
  for (int early_crashes = 0;;) {
    const TimePoint start_time = clock.now();
    const auto pid =
        sys::spawn_program(start.command, {.group = sys::SpawnOptions::Group::new_session});
    if (!pid) {
      print_err("skiff: {}\n", pid.error().message);
      return 1;
    }
    node_process = *pid;
    const int status = wait_for_command(*pid);
    node_process = 0;
    if (machine_stopping != 0 || (WIFEXITED(status) && WEXITSTATUS(status) == 0)) return 0;
    early_crashes = clock.now() - start_time < kMinUptime ? early_crashes + 1 : 0;
    if (early_crashes > (WIFSIGNALED(status) ? kMaxEarlyCrashes : 0)) return 1;
    print_err("skiff: the node crashed and is restarting; its pods keep running\n");
  }
}

}  // namespace skiff::localcluster
