#include "machine.hpp"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

#include "node_root.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/nftables.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/program/daemon/process.hpp"

namespace skiff::localcluster {
namespace {

using netlink::IpAddress;
using netlink::Prefix;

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
  const Prefix bridge_network = *Prefix::parse(kBridgeNetwork);
  const Prefix address{*IpAddress::parse(machine_address(start.number)), bridge_network.length};
  SKIFF_CHECK(route.add_address(eth0.index, address));
  SKIFF_CHECK(route.change_link(eth0.index, netlink::LinkChange{.up = true}));
  return route.add_route(
      netlink::RouteEntry{.gateway = *IpAddress::parse(kBridgeAddress), .interface = eth0.index});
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
  SKIFF_CHECK(enter_node_root(cluster, start.name));
  SKIFF_CHECK(block_host_loopback());
  if (int r = sys::real_system().set_hostname(start.name); r < 0) {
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
