#include "machine.hpp"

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
#include <set>
#include <string>

#include "cluster_network.hpp"
#include "host_names.hpp"
#include "image_cache.hpp"
#include "mount_points.hpp"
#include "node_config.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/mount_attributes.hpp"
#include "skiff/lib/linux/nftables.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/cmdutil/local_cluster.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/shutdown.hpp"
#include "squash_mount.hpp"

namespace skiff::localcluster {
namespace {

using netlink::IpAddress;
using netlink::Prefix;
namespace fs = std::filesystem;

// The root file system of a local cluster's node. It is a directory of the cluster, so that
// /var/log and hostPath volumes are private to the node and are deleted with it. The host's system
// directories (read-only), the user's home, the cluster's directory and --mounts are mounted into
// it, and the host's file system is at /host; see cmdutil::HomeSharing.

// What the node's helper programs, such as mount.nfs and credential providers, and its TLS clients
// need from the host.
constexpr const char* kSystemPaths[] = {"/usr",
                                        "/bin",
                                        "/sbin",
                                        "/lib",
                                        "/lib32",
                                        "/lib64",
                                        "/nix",
                                        "/etc/alternatives",
                                        "/etc/ssl",
                                        "/etc/pki",
                                        "/etc/ca-certificates",
                                        "/var/lib/ca-certificates",
                                        "/etc/selinux",
                                        "/etc/cdi",
                                        "/etc/skiff"};
constexpr const char* kCopiedFiles[] = {"/etc/passwd",      "/etc/group",     "/etc/os-release",
                                        "/etc/ld.so.cache", "/etc/localtime", "/etc/services",
                                        "/etc/protocols",   "/etc/netconfig"};
// Those that skiff needs, and those that scripts and hostPath volumes expect on any Linux machine.
constexpr const char* kNodeDirectories[] = {"/etc",     "/home",    "/media",  "/mnt", "/opt",
                                            "/proc",    "/root",    "/run",    "/srv", "/tmp",
                                            "/var/lib", "/var/log", "/var/tmp"};

// Where the host's root is while the node's mounts are made, if the node may not keep it.
constexpr const char* kTemporaryHostRoot = "/.host";

// Returns `path` without symbolic links, which would later resolve in the node's root, or "" if it
// does not exist.
std::string existing_source(const std::string& path) {
  std::error_code ec;
  return fs::canonical(path, ec);
}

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

Result<void> bind_into_node(cmdutil::NodeMount mount, const std::string& host_root) {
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
  return r < 0 ? errno_error(-r, "failed to mount " + mount.target) : Result<void>();
}

// The parts of the host that a node without all of it needs below /host: `mounts` of the user, and
// what its settings name.
Result<std::vector<cmdutil::NodeMount>> plan_partial_host(
    const cmdutil::LocalCluster& cluster, const cmdutil::LocalClusterSettings& settings,
    std::vector<cmdutil::NodeMount> mounts) {
  for (cmdutil::NodeMount& mount : mounts) mount.target = cmdutil::kHostRoot + mount.source;
  mounts.push_back({cluster.directory(), cmdutil::path_on_node(cluster.directory())});
  SKIFF_TRY(const std::vector<std::string> paths, paths_in_server_flags(settings.server_flags));
  for (const std::string& path : paths) {
    const std::string target = cmdutil::path_on_node(path);
    const auto contains = [&](const auto& m) { return (target + "/").starts_with(m.target + "/"); };
    if (std::ranges::any_of(mounts, contains)) continue;
    if (existing_source(path).empty()) {
      return bad_request(path +
                         " does not exist; with --share-home ro or none, create it or add "
                         "its directory to --mounts");
    }
    mounts.push_back({existing_source(path), target});
  }
  for (const char* name : {"SSL_CERT_FILE", "SSL_CERT_DIR"}) {
    const std::string target = cmdutil::getenv_or_empty(name);
    if (!target.starts_with(cmdutil::kHostRoot)) continue;
    const std::string source = existing_source(target.substr(std::strlen(cmdutil::kHostRoot)));
    if (!source.empty()) mounts.push_back({source, target, true});
  }
  return mounts;
}

// In mount order, with sources resolved.
Result<std::vector<cmdutil::NodeMount>> plan_mounts(const cmdutil::LocalCluster& cluster,
                                                    const cmdutil::LocalClusterSettings& settings,
                                                    const std::string& node) {
  std::vector<cmdutil::NodeMount> out;
  const auto share = [&](const std::string& path, bool read_only) {
    const std::string source = existing_source(path);
    if (!source.empty() && source != "/") out.push_back({source, path, read_only});
  };
  for (const char* path : kSystemPaths) share(path, true);
  for (const char* path : {"/dev", "/sys"}) share(path, false);
  for (const std::string& home : std::set{settings.home, existing_source(settings.home)}) {
    if (settings.share_home == cmdutil::HomeSharing::none) break;
    share(home, settings.share_home == cmdutil::HomeSharing::read_only);
  }
  std::vector<cmdutil::NodeMount> requested;
  for (cmdutil::NodeMount mount : mounts_of_node(settings, cmdutil::node_number(node))) {
    const std::string text = mount.to_string();
    mount.source = existing_source(mount.source);
    if (mount.source.empty()) return bad_request("--mounts " + text + ": the source is missing");
    out.push_back(mount);
    mount.squash = false;
    requested.push_back(std::move(mount));
  }
  share(cluster.directory(), false);
  if (settings.image_cache) share(image_cache_of(cluster).root(), false);
  if (settings.share_home != cmdutil::HomeSharing::read_write) {
    SKIFF_TRY(const auto partial, plan_partial_host(cluster, settings, std::move(requested)));
    out.insert(out.end(), partial.begin(), partial.end());
    share(cluster.file(node), false);  // stays writable when its parent does not
  }
  move_into_kubelet_directory(out, cluster.file(node));
  return out;
}

// The contents of the node's /etc, by path.
std::map<std::string, std::string> plan_etc(const cmdutil::LocalCluster& cluster,
                                            const cmdutil::LocalClusterSettings& settings,
                                            const std::string& node) {
  std::map<std::string, std::string> out;
  for (const char* path : kCopiedFiles) {
    if (auto text = files::read(path)) out[path] = std::move(*text);
  }
  // The host's own entries come through DNS (host_names.hpp).
  out["/etc/hosts"] = std::string("127.0.0.1 localhost\n::1 localhost\n") + kHostAddress + " " +
                      kHostName + "\n" + kHostLoopbackAddress + " " + kHostLoopbackName + "\n" +
                      machine_address(static_cast<int>(cmdutil::node_number(node))) + " " + node +
                      "\n";
  for (int n = 1; n <= std::ssize(settings.node_settings); ++n)
    out["/etc/hosts"] += machine_address(n) + " " + settings.name_of_node(n) + "\n";
  out["/etc/hostname"] = settings.name_of_node(cmdutil::node_number(node)) + "\n";
  out["/etc/machine-id"] = pki::sha256_hex(cluster.file(node)).substr(0, 32) + "\n";
  return out;
}

Result<void> change_root(const std::string& root, const std::string& host_root) {
  std::error_code ec;
  fs::create_directories(root + host_root, ec);
  sys::System& system = sys::real_system();
  int r = system.mount(root.c_str(), root.c_str(), nullptr, MS_BIND, nullptr);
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

Result<void> detach_host_root(const cmdutil::LocalCluster& cluster) {
  // The settings, the save and the executable decide what the next start shares and runs.
  for (const std::string& path : {cluster.directory(), cmdutil::kHostRoot + cluster.directory()}) {
    const int r = sys::remount_read_only(sys::real_system(), path.c_str());
    if (r < 0) return errno_error(-r, "failed to make " + path + " read-only");
  }
  if (::umount2(kTemporaryHostRoot, MNT_DETACH) == 0) return {};
  return errno_error(errno, "failed to unmount the host's file system");
}

// The manifests of CSI drivers and device plugins name this path. A mount of the user at this very
// path takes precedence.
Result<void> link_kubelet_root(const fs::path& root,
                               const std::vector<cmdutil::NodeMount>& mounts) {
  const std::string link = kKubeletLink;
  std::error_code ec;
  if (fs::is_symlink(link, ec)) fs::remove(link, ec);
  const auto is_at_link = [&](const auto& m) { return cmdutil::normal_path(m.target) == link; };
  if (cmdutil::path_exists(link) || std::ranges::any_of(mounts, is_at_link)) return {};
  fs::create_directory_symlink(root.lexically_relative("/var/lib"), link, ec);
  return ec ? errno_error(ec.value(), "failed to create " + link) : Result<void>();
}

// Makes the directory of `node` the root of the caller's mount namespace, which must be its own.
Result<void> enter_node_root(const cmdutil::LocalCluster& cluster,
                             const cmdutil::LocalClusterSettings& settings,
                             const std::string& node) {
  SKIFF_TRY(const auto mounts, plan_mounts(cluster, settings, node));
  const bool keeps_host = settings.share_home == cmdutil::HomeSharing::read_write;
  const std::string host_root = keeps_host ? cmdutil::kHostRoot : kTemporaryHostRoot;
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
  for (const cmdutil::NodeMount& mount : mounts) {
    SKIFF_CHECK(bind_into_node(mount, host_root));
    if (mount.squash) SKIFF_CHECK(mount_squashed(mount.target, static_cast<uid_t>(settings.user)));
  }
  if (!keeps_host) SKIFF_CHECK(detach_host_root(cluster));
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

// Only the node itself may use kHostLoopbackAddress, not the pods behind it.
Result<void> block_host_loopback() {
  constexpr std::uint32_t kDestination = 16;  // in an IPv4 header
  nft::Rule rule;
  rule.payload(nft::Base::network, kDestination, 4, nft::Reg{0})
      .compare(nft::Compare::eq, nft::Reg{0}, IpAddress::parse(kHostLoopbackAddress)->view())
      .verdict({nft::Verdict::Type::drop, ""});
  nft::Batch batch(nft::Family::ipv4, "skiff-machine");
  batch.add_table();
  batch.add_chain("forward", nft::BaseChain{"filter", nft::Hook::forward, nft::kPriorityFilter});
  batch.add_rule("forward", rule);
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  return nft::commit(*socket, std::move(batch));
}

Result<void> configure_network(const MachineStart& start) {
  if (int r = sys::real_system().loopback_up(); r < 0)
    return errno_error(-r, "failed to bring up the loopback interface");
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto eth0, route.link("eth0"));
  const ClusterNetwork& network = cluster_network();
  const Prefix address{network.machine(start.number), network.machines().length};
  SKIFF_CHECK(route.add_address(eth0.index, address));
  SKIFF_CHECK(route.change_link(eth0.index, netlink::LinkChange{.up = true}));
  return route.add_route(netlink::RouteEntry{.gateway = network.bridge(), .interface = eth0.index});
}

Result<void> redirect_output_to(const std::string& path) {
  const UniqueFd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  if (!fd) return errno_error(errno, "failed to open " + path);
  for (const int stream : {STDOUT_FILENO, STDERR_FILENO}) ::dup2(fd.get(), stream);
  return {};
}

Result<void> set_up(const MachineStart& start) {
  ::prctl(PR_SET_NAME, "skiff-machine");
  const cmdutil::LocalCluster cluster = cmdutil::LocalCluster::at(start.directory);
  SKIFF_CHECK(redirect_output_to(cluster.file("log")));
  SKIFF_CHECK(join_cgroups(start.cgroup_files));
  SKIFF_TRY(const cmdutil::LocalClusterSettings settings, cluster.settings());
  SKIFF_CHECK(enter_node_root(cluster, settings, start.name));
  SKIFF_CHECK(block_host_loopback());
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
