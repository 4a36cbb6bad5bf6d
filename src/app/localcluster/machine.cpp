#include "localcluster/machine.hpp"

#include <fcntl.h>
#include <spawn.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <filesystem>
#include <fstream>

#include "localcluster/namespace_init.hpp"
#include "skiff/base/clock.hpp"
#include "skiff/linux/netlink.hpp"
#include "skiff/linux/system.hpp"

namespace skiff::app {
namespace {

namespace fs = std::filesystem;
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

// Points /etc/resolv.conf at the supervisor's DNS proxy. The file is often a symlink into /run,
// which is empty by now.
Result<void> write_resolv_conf(const fs::path& target) {
  std::error_code ec;
  const std::string text = "nameserver " + std::string(kBridgeAddress) + "\n";
  const bool below_run = target.string().starts_with("/run/");
  const fs::path file = below_run ? target : fs::path("/run/skiff-resolv.conf");
  fs::create_directories(file.parent_path(), ec);
  std::ofstream(file) << text;
  if (below_run || !fs::exists(target, ec)) return {};
  const int r = sys::real_system().mount(file.c_str(), target.c_str(), nullptr, MS_BIND, nullptr);
  if (r < 0) return errno_error(-r, "failed to mount " + target.string());
  return {};
}

Result<void> mount_own() {
  sys::System& system = sys::real_system();
  std::error_code ec;
  const fs::path resolver = fs::weakly_canonical("/etc/resolv.conf", ec);
  int r = system.mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr);
  if (r < 0) return errno_error(-r, "failed to mount /proc");
  r = system.mount("tmpfs", "/run", "tmpfs", MS_NOSUID | MS_NODEV, "mode=755");
  if (r < 0) return errno_error(-r, "failed to mount /run");
  return write_resolv_conf(resolver);
}

Result<void> configure_network(const MachineStart& start) {
  char byte = 0;
  if (::read(start.attached, &byte, 1) != 1)
    return Error{Code::unavailable, "the node's veth interface was not created"};
  ::close(start.attached);
  if (int r = sys::real_system().loopback_up(); r < 0)
    return errno_error(-r, "failed to bring up the loopback interface");
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto eth0, route.link("eth0"));
  const Prefix machines = *Prefix::parse(kBridgeNetwork);
  const Prefix own{*IpAddress::parse(machine_address(start.number)), machines.length};
  SKIFF_CHECK(route.add_address(eth0.index, own));
  netlink::LinkChange up;
  up.up = true;
  SKIFF_CHECK(route.change_link(eth0.index, up));
  netlink::RouteEntry out;
  out.gateway = *IpAddress::parse(kBridgeAddress);
  out.interface = eth0.index;
  return route.add_route(out);
}

Result<void> write_output_to(const std::string& path) {
  const int fd = ::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
  if (fd < 0) return errno_error(errno, "failed to open " + path);
  ::dup2(fd, STDOUT_FILENO);
  ::dup2(fd, STDERR_FILENO);
  ::close(fd);
  return {};
}

Result<void> set_up(const MachineStart& start) {
  ::prctl(PR_SET_NAME, "skiff-machine");
  SKIFF_CHECK(write_output_to(start.log));
  SKIFF_CHECK(join_cgroups(start.cgroup_files));
  SKIFF_CHECK(mount_own());
  if (int r = sys::real_system().set_hostname(start.name); r < 0) {
    return errno_error(-r, "failed to set the host name");
  }
  return configure_network(start);
}

pid_t start_command(std::vector<std::string> command) {
  std::vector<char*> argv;
  for (std::string& word : command) argv.push_back(word.data());
  argv.push_back(nullptr);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  sigset_t none;
  sigemptyset(&none);
  posix_spawnattr_setsigmask(&attributes, &none);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSID);
  pid_t pid = -1;
  const int error = ::posix_spawn(&pid, argv[0], nullptr, &attributes, argv.data(), environ);
  posix_spawnattr_destroy(&attributes);
  if (error == 0) return pid;
  std::fprintf(stderr, "skiff: cannot run %s: %s\n", argv[0], sys::error_text(error));
  return -1;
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
  if (const Result<void> ready = set_up(start); !ready) {
    std::fprintf(stderr, "skiff: %s: %s\n", start.name.c_str(), ready.error().message.c_str());
    return 1;
  }
  const RealClock clock;
  constexpr Duration kLived = 5s;       // a process that exits sooner has failed to start
  constexpr int kMaxEarlyCrashes = 20;  // it takes two to quarantine an object
  for (int early_crashes = 0;;) {
    const TimePoint began = clock.now();
    const pid_t pid = start_command(start.command);
    if (pid < 0) return 1;
    const int status = wait_for_command(pid);
    if (WIFEXITED(status) && WEXITSTATUS(status) == 0) return 0;
    early_crashes = clock.now() - began < kLived ? early_crashes + 1 : 0;
    if (early_crashes > (WIFSIGNALED(status) ? kMaxEarlyCrashes : 0)) return 1;
    std::fprintf(stderr, "skiff: the node crashed and is restarting; its pods keep running\n");
  }
}

}  // namespace skiff::app
