// The on-disk state of a pod sandbox.
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <memory>

#include "cri/codec.hpp"
#include "cri/files.hpp"
#include "protocol.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/embedded_program.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/lib/linux/spawn.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/lib/linux/users.hpp"
#include "skiff/node/runtime/shim.hpp"
#include "spec/oci_config.hpp"
#include "steps.hpp"

// cmake/shim_image.c defines these in the static binary. In other programs, they are null.
extern "C" [[gnu::weak]] const char skiff_shim_image_begin[], skiff_shim_image_end[];

namespace skiff::runtime {
namespace {

// A shim uses little memory and should be the OOM killer's last choice.
constexpr std::int64_t shim_oom_score_adj = -998;
constexpr mode_t private_mode = 0700;

std::string resolv_conf(const DnsConfig& dns) {
  std::string text;
  if (!dns.searches.empty()) text += "search " + join(dns.searches, " ") + "\n";
  for (const auto& server : dns.servers) text += "nameserver " + server + "\n";
  if (!dns.options.empty()) text += "options " + join(dns.options, " ") + "\n";
  return text;
}

constexpr const char* default_hosts =
    "127.0.0.1\tlocalhost\n"
    "::1\tlocalhost ip6-localhost ip6-loopback\n"
    "fe00::0\tip6-localnet\n"
    "ff02::1\tip6-allnodes\n"
    "ff02::2\tip6-allrouters\n";

std::string read_host_file(const char* path) {
  constexpr std::size_t kMaxBytes = 64U << 20U;  // /etc/hosts may hold a long blocklist
  return files::read_or_empty(path, kMaxBytes);
}

Result<void> write_shared_files(const SandboxContext& s) {
  const std::string dir = s.layout.shared_files(s.id);
  SKIFF_CHECK(make_directories(dir, private_mode));
  SKIFF_CHECK(write_text(dir + "/resolv.conf", s.config.dns ? resolv_conf(*s.config.dns)
                                                            : read_host_file("/etc/resolv.conf")));
  SKIFF_CHECK(write_text(dir + "/hostname", pod_hostname(s.config) + "\n"));
  return write_text(dir + "/hosts", s.config.host_network ? read_host_file("/etc/hosts")
                                                          : std::string(default_hosts));
}

// Like other runtimes, allow unprivileged ports and ping in the pod's network namespace. The pod's
// own sysctls override these.
void add_pod_network_sysctls(StepWriter& steps, const SandboxConfig& config) {
  const sys::UserRange users = sys::user_range();
  const std::uint64_t last_gid = users.maps_all_uids ? 2147483647 : users.count - 1;
  steps.begin(Step::write).text("/proc/sys/net/ipv4/ip_unprivileged_port_start").text("0");
  if (config.user_namespace) return;  // as in containerd
  steps.begin(Step::write)
      .text("/proc/sys/net/ipv4/ping_group_range")
      .text(fmt::format("0 {}", last_gid));
}

Result<std::string> shim_plan(const SandboxContext& s) {
  StepWriter steps;
  auto entry = s.cgroups->entry(shims_cgroup);
  for (const auto& file : entry.task_files) steps.begin(Step::join_cgroup).text(file);
  steps.begin(Step::oom_score_adj).number(static_cast<std::uint64_t>(shim_oom_score_adj));
  std::uint64_t flags = 0;
  if (!s.config.host_network) flags |= CLONE_NEWNET | CLONE_NEWUTS;
  if (!s.config.host_ipc) flags |= CLONE_NEWIPC;
  if (s.config.user_namespace) {
    // The pod's user namespace owns the other namespaces, so that its root is privileged in them.
    steps.begin(Step::create_userns)
        .number(static_cast<std::uint64_t>(s.config.host_id_base))
        .number(static_cast<std::uint64_t>(SandboxConfig::id_mapping_size))
        .number(flags)
        .text(s.layout.userns_path(s.id));
  } else if (flags) {
    steps.begin(Step::unshare).number(flags);
  }
  if (!s.config.host_network) {
    if (!s.config.hostname.empty()) steps.begin(Step::hostname).text(s.config.hostname);
    steps.begin(Step::loopback);
    steps.begin(Step::pin).text("/proc/self/ns/net").text(s.layout.netns(s.id));
    add_pod_network_sysctls(steps, s.config);
  }
  for (const auto& [name, value] : s.config.sysctls) {
    if (!is_interface_sysctl(name)) steps.begin(Step::write).text(sysctl_path(name)).text(value);
  }
  protocol::Frame frame(protocol::Type::hello, 0);
  SKIFF_TRY(const std::string plan, steps.finish());
  frame.put(protocol::Tag::steps, plan);
  const bool share = s.config.share_process_namespace && !s.config.host_pid;
  frame.put(protocol::Tag::flags, static_cast<std::uint64_t>(share ? 1 : 0));
  return frame.finish();
}

// Created for the first pod, so that an idle node has no copy, and kept until the process exits.
// Null if it cannot be created now.
const sys::EmbeddedProgram* shim_program() {
  static std::atomic<const sys::EmbeddedProgram*> shared;
  static std::atomic_flag warned;
  const sys::EmbeddedProgram* existing = shared.load();
  if (existing != nullptr || skiff_shim_image_begin == nullptr) return existing;
  const std::string_view image(+skiff_shim_image_begin, +skiff_shim_image_end);
  auto created = sys::EmbeddedProgram::create(image);
  // A fork in another thread can make it fail, most often that for another pod's shim.
  for (int retries = 3; !created && retries > 0; --retries) {
    if (shared.load() != nullptr) return shared.load();
    created = sys::EmbeddedProgram::create(image);
  }
  if (!created) {
    if (!warned.test_and_set()) {
      log::warn("runtime", "failed to prepare the shim program; a pod needs 1 MB more without it",
                {{"error", created.error()}});
    }
    return nullptr;
  }
  auto own = std::make_unique<const sys::EmbeddedProgram>(std::move(*created));
  return shared.compare_exchange_strong(existing, own.get()) ? own.release() : existing;
}

// Starts the shim and waits until it is ready. Its stderr becomes the error message.
Result<void> launch_shim(const SandboxContext& s, const std::string& dir) {
  SKIFF_TRY(sys::Pipe errors, sys::make_pipe());
  const UniqueFd null(::open("/dev/null", O_RDWR | O_CLOEXEC));
  std::vector<std::string> argv = s.shim_command;
  argv.push_back(dir);
  const int stdio[3] = {null.get(), null.get(), errors.write_end.get()};
  const std::string cgroup = s.cgroups->entry(shims_cgroup).unified_directory;
  // The small shim program, if this binary embeds it (docs/internals/node.md).
  const sys::EmbeddedProgram* program = shim_program();
  SKIFF_TRY(const pid_t pid,
            program ? program->spawn(argv, stdio, cgroup) : sys::spawn_self(argv, stdio, cgroup));
  errors.write_end.reset();
  std::string error_message;
  char buffer[512];
  ssize_t n = 0;
  while ((n = ::read(errors.read_end.get(), buffer, sizeof buffer)) > 0 ||
         (n < 0 && errno == EINTR)) {
    if (n > 0) error_message.append(buffer, static_cast<std::size_t>(n));
  }
  int status = 0;
  while (::waitpid(pid, &status, 0) < 0 && errno == EINTR) {
  }
  if (WIFEXITED(status) && WEXITSTATUS(status) == 0) return {};
  while (error_message.ends_with('\n')) error_message.pop_back();
  if (error_message.empty()) {
    error_message = WIFSIGNALED(status)
                        ? "the shim was killed by " + sys::signal_name(WTERMSIG(status))
                        : fmt::format("the shim exited with code {}", WEXITSTATUS(status));
  }
  const bool forbidden = WIFEXITED(status) && WEXITSTATUS(status) == kShimExitForbidden;
  return Error{forbidden ? Code::forbidden : Code::internal,
               "failed to start the pod: " + error_message};
}

Result<void> mount_shm(const SandboxContext& s, const std::string& dir) {
  std::string shm = dir + "/shm";
  SKIFF_CHECK(make_directories(shm, 01777));
  std::string options = fmt::format("mode=1777,size={}", s.config.shm_size_bytes);
  int r =
      sys::real_system().mount("shm", shm.c_str(), "tmpfs", MS_NOSUID | MS_NODEV, options.c_str());
  if (r < 0) return errno_error(-r, "failed to mount the pod's /dev/shm");
  return {};
}

Result<void> set_up_sandbox(const SandboxContext& s, const std::string& dir) {
  SKIFF_CHECK(make_directories(dir, private_mode));
  // Containers' users reach their own files by bind mounts, never by this path.
  SKIFF_CHECK(make_directories(s.layout.containers(s.id), private_mode));
  SKIFF_CHECK(make_directories(dir + "/empty", 0555));
  SKIFF_CHECK(make_directories(s.layout.netns_dir, 0755));
  const SandboxFile record{s.id, s.created_at, s.config};
  SKIFF_CHECK(write_text(dir + "/sandbox.json", api::record_json(record)));
  SKIFF_CHECK(write_shared_files(s));
  SKIFF_CHECK(s.cgroups->create(shims_cgroup));
  SKIFF_CHECK(s.cgroups->create(pod_cgroup(s.config)));
  SKIFF_CHECK(s.cgroups->set_limits(pod_cgroup(s.config), cgroup_limits(s.config.resources)));
  if (!s.config.host_ipc) SKIFF_CHECK(mount_shm(s, dir));
  SKIFF_TRY(const std::string plan, shim_plan(s));
  SKIFF_CHECK(write_text(dir + "/shim.plan", plan));
  return launch_shim(s, dir);
}

}  // namespace

std::string pod_hostname(const SandboxConfig& config) {
  if (!config.hostname.empty()) return config.hostname;
  char name[256] = {};
  ::gethostname(name, sizeof name - 1);
  return name;
}

Result<void> start_sandbox(const SandboxContext& s) {
  std::string dir = s.layout.sandbox(s.id);
  auto started = set_up_sandbox(s, dir);
  if (started) return {};
  (void)release_sandbox(s.layout, s.config, s.id, {}, *s.cgroups);
  (void)remove_all(dir);
  return started.error();
}

Result<void> share_netns_directory(const std::string& path) {
  SKIFF_CHECK(sys::create_host_directories(path));
  sys::System& system = sys::real_system();
  const auto share = [&] {
    return system.mount("", path.c_str(), "", MS_SHARED | MS_REC, nullptr);
  };
  int r = share();
  if (r == -EINVAL) {  // not a mount point yet
    sys::record_host_change({sys::HostChange::Kind::mount, path});
    r = system.mount(path.c_str(), path.c_str(), "", MS_BIND | MS_REC, nullptr);
    if (r >= 0) r = share();
  }
  if (r < 0) return errno_error(-r, "failed to make " + path + " a shared mount");
  return {};
}

Result<void> release_sandbox(const Layout& layout, const SandboxConfig& config,
                             const std::string& id, const std::vector<std::string>& containers,
                             sys::Cgroups& cgroups) {
  for (const auto& c : containers) SKIFF_CHECK(cgroups.kill(container_cgroup(config, c)));
  SKIFF_CHECK(sys::unpin_namespace(layout.netns(id)));
  SKIFF_CHECK(sys::unpin_namespace(layout.userns_path(id)));
  std::string shm = layout.sandbox(id) + "/shm";
  int r = sys::real_system().unmount(shm.c_str(), MNT_DETACH | UMOUNT_NOFOLLOW);
  if (r < 0 && r != -EINVAL && r != -ENOENT) return errno_error(-r, "failed to unmount " + shm);
  // An evicted pod's object stays, and must not keep the disk space that it was evicted for.
  // Removing the container tries again, and reports a failure.
  for (const auto& c : containers) (void)remove_all(layout.layer(c));
  return remove_all(layout.shared_files(id));
}

}  // namespace skiff::runtime
