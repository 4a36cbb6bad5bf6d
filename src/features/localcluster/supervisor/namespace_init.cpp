#include "skiff/features/localcluster/namespace_init.hpp"

#include <arpa/inet.h>
#include <fcntl.h>
#include <linux/netlink.h>
#include <linux/sched.h>
#include <net/if.h>
#include <netinet/in.h>
#include <poll.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

#include "cluster/layer_services.hpp"
#include "egress/datagram_egress.hpp"
#include "egress/syn_gate.hpp"
#include "network/cluster_network.hpp"
#include "network/socket_kind.hpp"
#include "nodes/machine.hpp"
#include "nodes/mount_points.hpp"
#include "ports/host_ports.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/descriptor_passing.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/ip_header.hpp"
#include "skiff/lib/linux/parallel_removal.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/prepare_command.hpp"
#include "supervisor/supervisor.hpp"

namespace skiff::localcluster {
namespace {

using netlink::IpAddress;
using netlink::Prefix;

constexpr std::size_t kMessageBytes = 64 * 1024;

bool have_id_mappers() {
  return ::access("/usr/bin/newuidmap", X_OK) == 0 && ::access("/usr/bin/newgidmap", X_OK) == 0;
}

struct IdRange {
  std::int64_t first = 0;
  std::int64_t count = 0;
};

// The user's first range in a file of NAME-OR-UID:FIRST:COUNT lines (subuid(5)); empty if it has
// none.
IdRange subordinate_ids(const char* path, const cmdutil::LocalUser& user) {
  const std::string text = files::read_or_empty(path);
  for (std::string_view rest : split(text, '\n')) {
    const std::string_view owner = next_token(rest, ':');
    if (owner != user.name && owner != fmt::to_string(user.uid)) continue;
    const std::string first(next_token(rest, ':')), count(rest);
    return {std::atoll(first.c_str()), std::atoll(count.c_str())};
  }
  return {};
}

Result<void> write_id_mappings(pid_t pid, const IdMappings& mappings) {
  const std::string process = fmt::format("/proc/{}", pid);
  const auto uid = fmt::to_string(::geteuid());
  const auto gid = fmt::to_string(::getegid());
  if (mappings.count > 0) {
    const auto map = [&](const std::string& program, const std::string& own_id,
                         std::int64_t first) -> Result<void> {
      sys::Program helper;
      helper.argv = {"/usr/bin/" + program, fmt::to_string(pid),           "0", own_id, "1", "1",
                     fmt::to_string(first), fmt::to_string(mappings.count)};
      SKIFF_TRY(const sys::ProgramResult result, sys::run_program(helper));
      if (result.status == 0) return {};
      return Error{
          Code::forbidden,
          "failed to map this user's ranges from /etc/subuid and /etc/subgid: " + result.errors};
    };
    SKIFF_CHECK(map("newuidmap", uid, mappings.first_uid));
    return map("newgidmap", gid, mappings.first_gid);
  }
  sys::System& system = sys::real_system();
  int r = system.write_file((process + "/setgroups").c_str(), "deny");
  if (r >= 0) r = system.write_file((process + "/uid_map").c_str(), "0 " + uid + " 1");
  if (r >= 0) r = system.write_file((process + "/gid_map").c_str(), "0 " + gid + " 1");
  if (r >= 0) return {};
  return errno_error(-r, "failed to set up an unprivileged user namespace");
}

// Forks into the namespaces `flags`, which errors call those of `owner`. The child runs `function`
// once `prepare` has succeeded in the parent, and otherwise exits.
Result<pid_t> fork_prepared(std::uint64_t flags, const char* owner,
                            const std::function<Result<void>(pid_t)>& prepare,
                            const std::function<int()>& function) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return errno_error(errno, "failed to create a pipe");
  UniqueFd reader(ends[0]), writer(ends[1]);
  const pid_t pid = sys::real_system().fork_into(flags, -1, nullptr);
  if (pid < 0) return errno_error(-pid, fmt::format("failed to create the {}'s namespaces", owner));
  if (pid == 0) {
    writer.reset();
    char byte = 0;
    if (::read(reader.get(), &byte, 1) != 1) ::_exit(1);
    reader.reset();
    ::_exit(function());
  }
  Result<void> prepared = prepare(pid);
  if (prepared) prepared = files::write_all(writer.get(), "+", "the pipe of a new process");
  if (prepared) return pid;
  writer.reset();
  ::waitpid(pid, nullptr, 0);  // it has seen the pipe close
  return prepared.error();
}

// The same, with a user namespace if rootless.
Result<pid_t> fork_into_namespaces(const IdMappings& mappings, std::uint64_t flags,
                                   const std::function<int()>& function) {
  const auto map_ids = [&](pid_t pid) {
    return mappings.rootless ? write_id_mappings(pid, mappings) : Result<void>();
  };
  return fork_prepared(flags | (mappings.rootless ? CLONE_NEWUSER : 0), "cluster", map_ids,
                       function);
}

std::uint16_t port_of(int fd) {
  asio::ip::tcp::endpoint at;
  auto size = static_cast<socklen_t>(at.capacity());
  ::getsockname(fd, at.data(), &size);
  return at.port();
}

// Redirects packets for the outside that arrive on `interface` to a port of the supervisor.
nft::Rule egress_rule(const ClusterNetwork& network, unsigned interface, std::uint8_t protocol,
                      std::uint16_t port) {
  netlink::Bytes target;
  nft::append_address(target, network.bridge());
  netlink::Bytes target_port;
  nft::append_port(target_port, port);
  using nft::Compare;
  using nft::Reg;
  const nft::IpHeader ip = nft::ip_header(network.v6);
  nft::Rule rule;
  nft::match_range(rule, ip.destination, network.range(), Compare::neq, Reg{0})
      .meta(nft::Meta::iif, Reg{0})
      .compare_u32(Compare::eq, Reg{0}, interface)
      .meta(nft::Meta::l4proto, Reg{1})
      .compare(Compare::eq, Reg{1}, netlink::Bytes{protocol})
      .load(Reg{0}, target)
      .load(ip.register_after(Reg{0}), target_port)
      .dnat(ip.family, Reg{0}, ip.register_after(Reg{0}));
  return rule;
}

// Redirects UDP, and the connections that SynGate admits. Other packets for the outside are
// dropped, because this namespace does not forward them.
Result<void> redirect_egress_to(const ClusterNetwork& network, std::uint16_t tcp_port,
                                std::uint16_t udp_port) {
  nft::Batch batch(nft::ip_header(network.v6).family, "skiff-hub");
  batch.add_table();
  batch.add_chain("out", nft::BaseChain{"nat", nft::Hook::prerouting, nft::kPriorityDstnat});
  batch.add_rule("out", egress_rule(network, kLoopbackIndex, IPPROTO_TCP, tcp_port));
  batch.add_rule("out", egress_rule(network, ::if_nametoindex(kBridge), IPPROTO_UDP, udp_port));
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  return nft::commit(*socket, std::move(batch));
}

// A cluster that starts again is asked for its API before the node has an address. By default, the
// kernel would look for that only a second later. It still gives up after three seconds.
void look_for_nodes_often(const ClusterNetwork& network) {
  const std::string path = fmt::format("net/ipv{}/neigh/{}/", network.v6 ? 6 : 4, kBridge);
  for (const char* probes : {"mcast_solicit", "ucast_solicit"}) {
    if (!netlink::write_sysctl(path + probes, "60")) return;  // then a start only takes longer
  }
  (void)netlink::write_sysctl(path + "retrans_time_ms", "50");
}

Result<void> make_bridge() {
  if (int r = sys::real_system().loopback_up(); r < 0)
    return errno_error(-r, "failed to bring up the loopback interface");
  // Exempt bridged node-to-node traffic from our rules, even if br_netfilter is loaded.
  for (const char* tables : {"iptables", "ip6tables"}) {
    const std::string name = fmt::format("net/bridge/bridge-nf-call-{}", tables);
    SKIFF_CHECK(ignore_error(Code::not_found, netlink::write_sysctl(name, "0")));
  }
  // A new namespace inherits these from the host. SynGate depends on all of them being off.
  for (const char* name : {"ip_forward", "conf/all/rp_filter", "conf/lo/rp_filter"}) {
    SKIFF_CHECK(netlink::write_sysctl(std::string("net/ipv4/") + name, "0"));
  }
  SKIFF_TRY(auto route, netlink::Route::open());
  constexpr netlink::MacAddress kMac = {0x0a, 0x58, 0x0a, 0x29, 0x00, 0xfe};
  constexpr std::uint32_t kMtu = 1500;
  SKIFF_CHECK(route.add_bridge(kBridge, kMac, kMtu));
  SKIFF_TRY(const auto bridge, route.link(kBridge));
  if (bridge_networks().back().v6) {
    for (const char* link : {"all", kBridge}) SKIFF_CHECK(enable_ipv6(link));
    SKIFF_CHECK(netlink::write_sysctl("net/ipv6/conf/all/forwarding", "0"));
  }
  SKIFF_CHECK(route.change_link(bridge.index, netlink::LinkChange{.up = true}));
  for (const ClusterNetwork& network : bridge_networks()) {
    look_for_nodes_often(network);
    SKIFF_CHECK(route.add_address(bridge.index, {network.bridge(), network.machines().length}));
    SKIFF_CHECK(route.add_route({.gateway = network.machine(1), .interface = bridge.index}));
  }
  return {};
}

Result<void> route_balancer(int balancer, int machine) {
  SKIFF_TRY(auto route, netlink::Route::open());
  for (const ClusterNetwork& network : node_networks()) {
    SKIFF_CHECK(route.replace_route({.destination = host_prefix(network.balancer(balancer)),
                                     .gateway = network.machine(machine)}));
  }
  return {};
}

Result<void> set_up_mounts() {
  sys::System& system = sys::real_system();
  int r = system.mount("none", "/", nullptr, MS_REC | MS_SLAVE, nullptr);
  // For mount_node_directories(). They remain slaves, so no mount reaches the host.
  if (r >= 0) r = system.mount("none", "/", nullptr, MS_REC | MS_SHARED, nullptr);
  if (r < 0) return errno_error(-r, "failed to make mounts private");
  r = system.mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr);
  if (r >= 0) return {};
  return errno_error(-r,
                     "failed to mount /proc in the new namespace (not possible in a container that "
                     "masks parts of /proc)");
}

class NamespaceInit {
 public:
  explicit NamespaceInit(int control) : control_(control) {}

  int run() {
    if (const Result<void> ready = begin(); !ready) {
      (void)send_init_message(control_, {{"failed", ready.error().message}, {}});
      return 1;
    }
    sigset_t children;
    sigemptyset(&children);
    // A new machine inherits the mask, so a SIGTERM is kept until it has a handler.
    for (const int number : {SIGCHLD, SIGTERM}) sigaddset(&children, number);
    ::sigprocmask(SIG_BLOCK, &children, nullptr);
    const int signal_fd = ::signalfd(-1, &children, SFD_CLOEXEC | SFD_NONBLOCK);
    pollfd fds[] = {{control_, POLLIN, 0}, {signal_fd, POLLIN, 0}};
    for (;;) {
      if (::poll(fds, 2, -1) < 0 && errno != EINTR) return 1;
      if (fds[1].revents != 0) reap(signal_fd);
      if (fds[0].revents == 0) continue;
      auto message = receive_init_message(control_);
      if (!message) return 0;  // the supervisor has exited
      handle_message(*message);
    }
  }

 private:
  Result<void> begin() {
    SKIFF_CHECK(set_up_mounts());
    SKIFF_CHECK(make_bridge());
    for (const ClusterNetwork& network : bridge_networks()) SKIFF_CHECK(open_egress(network));
    return {};
  }

  Result<void> open_egress(const ClusterNetwork& network) {
    SKIFF_TRY(const UniqueFd out, listen_at_address(network.bridge(), {0, false}));
    SKIFF_TRY(const UniqueFd udp_out, listen_at_address(network.bridge(), {0, true}));
    SKIFF_TRY(const UniqueFd dns_tcp, listen_at_address(network.bridge(), {53, false}));
    SKIFF_TRY(const UniqueFd dns_udp, listen_at_address(network.bridge(), {53, true}));
    SKIFF_CHECK(redirect_egress_to(network, port_of(out.get()), port_of(udp_out.get())));
    const UniqueFd conntrack(::socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER));
    if (!conntrack) return errno_error(errno, "failed to open a netlink socket");
    SKIFF_TRY(const UniqueFd pings, open_ping_socket(kBridge, network.v6));
    SKIFF_TRY(const UniqueFd gate, open_syn_socket(kBridge, network.v6));
    return send_init_message(control_, {{"ready"},
                                        {out.get(), dns_tcp.get(), dns_udp.get(), gate.get(),
                                         udp_out.get(), conntrack.get(), pings.get()}});
  }

  void reap(int signal_fd) {
    signalfd_siginfo info{};
    while (::read(signal_fd, &info, sizeof info) > 0) {
    }
    for (;;) {
      const pid_t pid = ::waitpid(-1, nullptr, WNOHANG);
      if (pid <= 0) return;
      const auto it = machines_.find(pid);
      if (it == machines_.end()) continue;
      (void)send_init_message(control_, {{"ended", it->second}, {}});
      machines_.erase(it);
    }
  }

  void handle_message(const InitMessage& message) {
    const auto& fields = message.fields;
    if (fields.empty()) return;
    for (const SocketKind kind : SocketKind::all()) {
      if (fields[0] != "socket" || fields.back() != kind.name()) continue;
      const Result<UniqueFd> fd = kind.open();
      (void)send_init_message(control_, {fields, fd ? std::vector{fd->get()} : std::vector<int>()});
      return;
    }
    if (fields[0] == "route" && fields.size() == 3) {
      const auto routed =
          route_balancer(std::atoi(fields[1].c_str()), std::atoi(fields[2].c_str()));
      if (!routed) print_err("skiff: {}\n", routed.error().message);
      return;
    }
    if (fields[0] == "shutdown") {
      for (const auto& [pid, name] : machines_) ::kill(pid, SIGTERM);
      return;
    }
    if (fields[0] == "stop") {
      for (const auto& [pid, name] : machines_) {
        if (name == fields.back()) ::kill(pid, SIGKILL);
      }
      return;
    }
    if (fields[0] != "machine" || fields.size() < 6) return;
    const auto gap = std::find(fields.begin() + 4, fields.end() - 1, "");
    const MachineStart start{std::atoi(fields[1].c_str()),
                             fields[2],
                             fields[3],
                             {fields.begin() + 4, gap},
                             {gap + 1, fields.end()}};
    if (const auto started = start_machine(start); !started) {
      print_err("skiff: {}: {}\n", start.name, started.error().message);
      (void)send_init_message(control_, {{"ended", start.name}, {}});
    }
  }

  Result<void> start_machine(const MachineStart& start) {
    constexpr std::uint64_t kNamespaces =
        CLONE_NEWPID | CLONE_NEWNS | CLONE_NEWNET | CLONE_NEWUTS | CLONE_NEWIPC;
    const auto attach = [&](pid_t pid) { return attach_to_bridge(pid, start.number); };
    const auto run = [&] {
      ::close(control_);
      return run_machine(start);
    };
    if (!serves_layers_) SKIFF_CHECK(start_cache_service(LocalCluster::at(start.directory)));
    serves_layers_ = true;
    SKIFF_CHECK(mount_node_directories(start.directory));
    SKIFF_TRY(const pid_t pid, fork_prepared(kNamespaces, "node", attach, run));
    machines_[pid] = start.name;
    return {};
  }

  // Creates a veth pair between the bridge and the node's eth0.
  static Result<void> attach_to_bridge(pid_t pid, int number) {
    const std::string path = fmt::format("/proc/{}/ns/net", pid);
    const UniqueFd netns(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!netns) return errno_error(errno, "failed to open " + path);
    netlink::VethPair veth;
    veth.name = fmt::format("machine{}", number);
    veth.peer_name = "eth0";
    veth.peer_netns = netns.get();
    SKIFF_TRY(auto route, netlink::Route::open());
    // The kernel removes the link of an earlier machine with this number only after a delay.
    if (const auto old = route.link(veth.name)) SKIFF_CHECK(route.delete_link(old->index));
    SKIFF_CHECK(route.add_veth(veth));
    SKIFF_TRY(const auto port, route.link(veth.name));
    SKIFF_TRY(const auto bridge, route.link(kBridge));
    return route.change_link(port.index, netlink::LinkChange{.up = true, .master = bridge.index});
  }

  int control_;
  bool serves_layers_ = false;
  std::map<pid_t, std::string> machines_;
};

}  // namespace

std::string machine_address(int number) {
  return node_networks().front().machine(number).to_string();
}

Result<void> send_init_message(int fd, const InitMessage& message) {
  std::string text;
  for (const std::string& word : message.fields) text += word + '\0';
  if (sys::send_with_descriptors(fd, text, message.descriptors) >= 0) return {};
  return errno_error(errno, "failed to communicate over the cluster's control socket");
}

Result<InitMessage> receive_init_message(int fd) {
  std::string text(kMessageBytes, '\0');
  sys::ReceivedBytes received;
  do {
    received = sys::receive_with_descriptors(fd, text, kEgressSocketCount);
  } while (received.size < 0 && errno == EINTR);
  if (received.size < 0 && errno == EAGAIN)
    return Error{Code::unavailable, "no control message is available yet"};
  if (received.size <= 0) return Error{Code::canceled, "the cluster's control socket was closed"};
  InitMessage message;
  for (UniqueFd& passed : received.descriptors) message.descriptors.push_back(passed.release());
  std::string_view rest(text.data(), static_cast<std::size_t>(received.size));
  while (!rest.empty()) message.fields.emplace_back(next_token(rest, '\0'));
  return message;
}

IdMappings find_id_mappings() {
  IdMappings mappings;
  mappings.rootless = ::geteuid() != 0;
  if (!mappings.rootless || !have_id_mappers()) return mappings;
  const std::optional<cmdutil::LocalUser> user = cmdutil::user_by_id(::geteuid());
  if (!user) return mappings;  // newuidmap refuses a user without a name
  const IdRange uids = subordinate_ids("/etc/subuid", *user);
  const IdRange gids = subordinate_ids("/etc/subgid", *user);
  mappings.first_uid = uids.first;
  mappings.first_gid = gids.first;
  mappings.count = std::min(uids.count, gids.count);
  return mappings;
}

std::string subordinate_ids_remedy() {
  const std::string remedy = "; run: " + cmdutil::prepare_command();
  if (!have_id_mappers()) return "newuidmap, of the package uidmap, is missing" + remedy;
  if (!cmdutil::user_by_id(::geteuid()))
    return fmt::format("newuidmap needs an account for the user ID {}", ::geteuid());
  return "this user has no range in /etc/subuid or /etc/subgid" + remedy;
}

Result<InitProcess> start_init(const IdMappings& mappings) {
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
    return errno_error(errno, "failed to create a socket");
  }
  constexpr std::uint64_t kNamespaces = CLONE_NEWPID | CLONE_NEWNS | CLONE_NEWNET;
  auto run = [&] {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    ::prctl(PR_SET_NAME, kNamespaceInitName);
    // The supervisor's descriptors would lead nodes to the host's files and to its environment.
    constexpr int kControl = STDERR_FILENO + 1;
    ::dup2(ends[1], kControl);
    ::closefrom(kControl + 1);
    release_inherited_lock();
    return NamespaceInit(kControl).run();
  };
  UniqueFd ours(ends[0]), theirs(ends[1]);
  SKIFF_TRY(const pid_t pid, fork_into_namespaces(mappings, kNamespaces, run));
  return InitProcess{pid, ours.release()};
}

Result<int> run_as_namespace_root(const IdMappings& mappings, std::uint64_t namespaces,
                                  const std::function<int()>& function) {
  SKIFF_TRY(const pid_t pid, fork_into_namespaces(mappings, namespaces, function));
  return sys::wait_for_child(pid);
}

Result<void> remove_cluster_files(const std::string& directory) {
  if (sys::remove_tree_in_parallel(directory)) return {};
  const auto remove = [&] { return sys::remove_tree_in_parallel(directory) ? 0 : 1; };
  if (const IdMappings mappings = find_id_mappings(); mappings.rootless) {
    (void)run_as_namespace_root(mappings, 0, remove);
  }
  return sys::remove_tree(directory);  // reports what is left
}

std::string userns_blocker() {
  struct Sysctl {
    const char* name;
    const char* file;
    const char* disabled_value;
    const char* enabled_value;
  };
  constexpr Sysctl kSysctls[] = {
      {"kernel.unprivileged_userns_clone", "/proc/sys/kernel/unprivileged_userns_clone", "0", "1"},
      {"user.max_user_namespaces", "/proc/sys/user/max_user_namespaces", "0", "10000"},
  };
  if (::geteuid() == 0) return "";
  for (const Sysctl& s : kSysctls) {
    if (trim(files::read_or_empty(s.file)) != s.disabled_value) continue;
    return fmt::format(
        "unprivileged user namespaces are disabled; to enable them until the next boot, run: "
        "sudo sysctl -w {}={}",
        s.name, s.enabled_value);
  }
  if (trim(files::read_or_empty("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")) != "1")
    return "";
  // AppArmor may allow the namespace and then deny all capabilities in it.
  const pid_t pid = ::fork();
  if (pid == 0) ::_exit(::unshare(CLONE_NEWUSER) == 0 && ::unshare(CLONE_NEWNS) == 0 ? 0 : 1);
  if (pid < 0 || sys::wait_for_child(pid) == 0) return "";
  return "AppArmor restricts user namespaces; to allow them for skiff, run: " +
         cmdutil::prepare_command();
}

}  // namespace skiff::localcluster
