// Host preflight checks for `skiff check`.
#include "skiff/lib/linux/check.hpp"

#include <fcntl.h>
#include <linux/filter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>

#include "firewall/query.hpp"
#include "run_in_child.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/lib/linux/kernel.hpp"
#include "skiff/lib/linux/security.hpp"

namespace skiff::sys {
namespace {

Finding finding(std::string what, int error, std::string success_detail, std::string advice) {
  if (error == 0) return {std::move(what), true, std::move(success_detail), ""};
  return {std::move(what), false, error_text(error), std::move(advice)};
}

Finding check_namespaces() {
  int error = run_in_child([] {
    int flags = CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS;
    return ::unshare(flags | CLONE_NEWCGROUP) == 0 ? 0 : errno;
  });
  return finding("namespaces", error,
                 "mount, pid, net, ipc, uts and cgroup namespaces can be created",
                 "pods cannot run: start skiff as root (or with CAP_SYS_ADMIN); inside another "
                 "container, make that one privileged");
}

Finding check_user_namespaces() {
  // As the shim does. unshare() would also fail in a process with several threads.
  const pid_t child = real_system().fork_into(CLONE_NEWUSER, -1, nullptr);
  if (child == 0) ::_exit(0);
  if (child > 0) ::waitpid(child, nullptr, 0);
  return finding("user namespaces", child < 0 ? -child : 0, "can be created",
                 "pods with hostUsers: false cannot run; set sysctl user.max_user_namespaces "
                 "above 0 and kernel.unprivileged_userns_clone to 1 where it exists");
}

// Covers /tmp with a tmpfs, in a new mount namespace. Call in a child.
int mount_private_tmp() {
  if (::unshare(CLONE_NEWNS) != 0) return errno;
  if (::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0) return errno;
  return ::mount("tmpfs", "/tmp", "tmpfs", 0, nullptr) != 0 ? errno : 0;
}

// `ip netns exec` mounts a new /sys, which hides the cgroup mounts, so skiff mounts them elsewhere.
// This tries that in a child's private mount namespace.
bool can_mount_cgroups() {
  return run_in_child([] {
           if (const int failed = mount_private_tmp()) return failed;
           if (!mount_cgroup_hierarchies(real_system(), "/tmp/cgroup")) return EPERM;
           const auto mounted_layout = detect_cgroup_layout(real_system());
           const bool has_controllers = mounted_layout && mounted_layout->has("cpu") &&
                                        mounted_layout->has("memory") &&
                                        mounted_layout->has("pids");
           return has_controllers ? 0 : ENOENT;
         }) == 0;
}

Finding check_cgroups() {
  auto layout = detect_cgroup_layout(real_system());
  if (!layout && can_mount_cgroups())
    return {"cgroups", true,
            "not mounted here (inside ip netns exec?); skiff mounts them for itself", ""};
  if (!layout)
    return {"cgroups", false, layout.error().message,
            "resource limits and statistics are not available, and pods cannot run"};
  Finding f{"cgroups"};
  std::string missing;
  for (const char* c : {"cpu", "memory", "pids"}) {
    if (!layout->has(c)) missing += std::string(missing.empty() ? "" : ", ") + c;
  }
  f.detail = layout->unified() ? "version 2" : "version 1";
  f.ok = missing.empty();
  if (!f.ok) {
    f.detail += ", without " + missing;
    f.advice = "limits on " + missing +
               " have no effect; enable the controllers (some boards need cgroup_enable=memory on "
               "the kernel command line)";
    return f;
  }
  const auto& h = layout->hierarchies.front();
  std::string probe = fmt::format("{}{}/skiff-check-{}", h.mount_point, h.own_path, ::getpid());
  int r = real_system().make_directory(probe.c_str(), 0755);
  if (r == 0) real_system().remove_directory(probe.c_str());
  if (r < 0) {
    f.ok = false;
    f.detail += ", not writable: " + std::string(error_text(r));
    f.advice = "pods cannot run: start skiff as root, or delegate a writable cgroup to it";
  }
  return f;
}

Finding check_seccomp() {
  int error = run_in_child([] {
    // A filter that allows everything.
    sock_filter allow = BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    sock_fprog program{1, &allow};
    if (::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) return errno;
    int r = real_system().load_seccomp(program, 0);
    return r < 0 ? -r : 0;
  });
  return finding("seccomp", error, "filters can be loaded",
                 "containers with a seccomp profile cannot run; use a kernel with "
                 "CONFIG_SECCOMP_FILTER");
}

Finding check_nftables() {
  const auto socket = netlink::open_socket(netlink::Protocol::netfilter);
  const auto answer = socket ? nft::query(**socket, {.type = NFT_MSG_GETGEN}) : socket.error();
  if (answer) return {"nftables", true, "supported by the kernel", ""};
  return {"nftables", false, answer.error().message,
          "Services fall back to the userspace proxy, and pods selected by a NetworkPolicy "
          "cannot run; load nf_tables and give skiff CAP_NET_ADMIN"};
}

Finding check_forwarding() {
  std::string text;
  int r = real_system().read_file("/proc/sys/net/ipv4/ip_forward", text);
  if (r >= 0 && text.starts_with('1')) return {"ip_forward", true, "on", ""};
  if (::access("/proc/sys/net/ipv4/ip_forward", W_OK) == 0)
    return {"ip_forward", true, "off; skiff enables it", ""};
  return {"ip_forward", false, "off and not writable",
          "pod traffic cannot leave the node; set sysctl net.ipv4.ip_forward=1"};
}

Finding check_kernel_version() {
  const Result<void> usable = check_kernel();
  if (!usable)
    return {"kernel", false, usable.error().message,
            "pods run only in a CRI runtime, and without subPath"};
  std::string detail = "Linux 5.10 or later";
  if (!supports_idmapped_mounts()) detail += "; hostUsers: false needs 6.3";
  if (!supports_recursive_read_only()) detail += "; recursiveReadOnly needs 5.12";
  return {"kernel", true, detail, ""};
}

Finding check_capabilities() {
  Finding f;
  f.what = "capabilities";
  CapabilitySet missing = default_capabilities() & ~bounding_capabilities();
  f.ok = missing == 0 && ::geteuid() == 0;
  f.detail = ::geteuid() == 0 ? "root" : fmt::format("user {}", ::geteuid());
  for (int i = 0; i < 64; ++i) {
    if (((missing >> static_cast<unsigned>(i)) & 1U) != 0) {
      f.detail += ", without " + std::string(capability_name(i));
    }
  }
  if (!f.ok) {
    f.advice = ::geteuid() == 0 ? "containers run without those capabilities"
                                : "pods cannot run: start skiff as root";
  }
  return f;
}

}  // namespace

std::vector<Finding> check_host() {
  return {check_capabilities(), check_namespaces(), check_user_namespaces(), check_kernel_version(),
          check_cgroups(),      check_seccomp(),    check_nftables(),        check_forwarding()};
}

}  // namespace skiff::sys
