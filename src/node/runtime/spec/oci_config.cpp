#include "spec/oci_config.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/security.hpp"
#include "skiff/node/runtime/program_name.hpp"
#include "spec/mount_order.hpp"

namespace skiff::runtime {
namespace {

void set_environment(const OciInputs& in, oci::Process& process) {
  const auto& c = *in.container;
  oci::Strings& env = process.env;
  std::map<std::string, std::size_t> positions;
  const auto set = [&](const std::string& name, const std::string& value) {
    const auto [it, added] = positions.try_emplace(name, env.size());
    (added ? env.emplace_back() : env[it->second]) = name + "=" + value;
  };
  set("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
  if (c.tty) set("TERM", "xterm");
  set("HOSTNAME", in.hostname);
  for (const auto& entry : c.image_config.env) {
    auto equals = entry.find('=');
    if (equals != std::string::npos) set(entry.substr(0, equals), entry.substr(equals + 1));
  }
  for (const auto& [name, value] : c.env) set(name, value);
  const auto home = positions.find("HOME");
  process.default_home = home == positions.end() || env[home->second] == "HOME=";
  if (process.default_home) set("HOME", in.user.home);
}

oci::Strings capability_names(sys::CapabilitySet set) {
  oci::Strings out;
  for (int i = 0; i < 64; ++i) {
    if (((set >> static_cast<unsigned>(i)) & 1U) == 0) continue;
    if (auto name = sys::capability_name(i); !name.empty()) out.emplace_back(name);
  }
  return out;
}

oci::Strings capabilities(const SecurityContext& security) {
  sys::CapabilitySet set = sys::all_capabilities();
  if (!security.privileged) {
    std::vector<std::string> unknown;
    set = sys::adjust_capabilities(sys::default_capabilities(), security.add_capabilities,
                                   security.drop_capabilities, &unknown);
    if (!unknown.empty()) {
      log::warn("runtime", "ignoring unknown capabilities; name them without the prefix CAP_",
                {{"names", join(unknown, ",").substr(0, 256)}});
    }
  }
  set &= sys::bounding_capabilities();  // cannot exceed our bounding set
  return capability_names(set);
}

Result<oci::Process> process(const OciInputs& in) {
  const auto& c = *in.container;
  oci::Process out{.terminal = c.tty, .user = in.user};
  set_environment(in, out);
  SKIFF_TRY(out.args, effective_command(c));
  out.cwd = !c.working_dir.empty() ? c.working_dir : c.image_config.working_dir;
  if (out.cwd.empty()) out.cwd = "/";
  out.bounding = capabilities(c.security);
  out.effective = out.permitted = out.bounding;
  out.no_new_privileges = c.security.no_new_privileges && !c.security.privileged;
  out.oom_score_adj = c.resources.oom_score_adj;
  out.apparmor_profile = in.apparmor;
  out.selinux_label = in.selinux.process;
  return out;
}

oci::Mount bind_mount(const Mount& m) {
  constexpr const char* kPropagation[] = {"rprivate", "rslave", "rshared"};
  oci::Strings options = {"rbind", kPropagation[static_cast<int>(m.propagation)]};
  if (m.recursive_read_only) {
    options.push_back("rro");
  } else {
    options.push_back(m.read_only ? "ro" : "rw");
  }
  if (m.no_exec) options.push_back("noexec");
  return {m.container_path, "bind", m.host_path, std::move(options)};
}

std::vector<oci::Mount> system_mounts(const OciInputs& in) {
  const char* access = in.container->security.privileged ? "rw" : "ro";
  return {
      {"/proc", "proc", "proc", {"nosuid", "noexec", "nodev"}},
      {"/dev", "tmpfs", "tmpfs", {"nosuid", "strictatime", "mode=755", "size=65536k"}},
      {"/dev/pts",
       "devpts",
       "devpts",
       {"nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"}},
      {"/dev/mqueue", "mqueue", "mqueue", {"nosuid", "noexec", "nodev"}},
      {"/sys", "sysfs", "sysfs", {"nosuid", "noexec", "nodev", access}},
      {"/sys/fs/cgroup", "cgroup", "cgroup", {"nosuid", "noexec", "nodev", "relatime", access}},
  };
}

// Adds the pod's shared mounts, unless the container overrides them.
void add_pod_mounts(const OciInputs& in, std::vector<Mount>& mounts) {
  auto add = [&](const char* target, std::string source, bool read_only) {
    bool overridden = std::any_of(mounts.begin(), mounts.end(),
                                  [&](const Mount& m) { return m.container_path == target; });
    if (overridden) return;
    Mount m;
    m.container_path = target;
    m.host_path = std::move(source);
    m.read_only = read_only;
    mounts.push_back(std::move(m));
  };
  const bool ro = in.container->security.read_only_root;
  add("/dev/shm", in.sandbox->host_ipc ? "/dev/shm" : in.sandbox_dir + "/shm", false);
  add("/etc/hostname", in.shared_files_dir + "/hostname", ro);
  add("/etc/hosts", in.shared_files_dir + "/hosts", ro);
  add("/etc/resolv.conf", in.shared_files_dir + "/resolv.conf", ro);
}

Result<std::vector<oci::Mount>> all_mounts(const OciInputs& in) {
  std::vector<oci::Mount> out = system_mounts(in);
  std::vector<Mount> mounts = in.mounts;
  add_pod_mounts(in, mounts);
  sort_mounts(mounts);
  if (in.finalize_mounts) SKIFF_CHECK(in.finalize_mounts(mounts));
  // A volume replaces a system mount with the same target. System mounts below it would be hidden,
  // and their mount points would be resolved in the image.
  std::erase_if(out, [&](const oci::Mount& item) {
    return std::any_of(mounts.begin(), mounts.end(), [&](const Mount& m) {
      return is_within(item.destination, m.container_path);
    });
  });
  // These come first so that they never hide a volume of the pod.
  for (const auto& m : in.anonymous_volumes) out.push_back(bind_mount(m));
  for (const auto& m : mounts) out.push_back(bind_mount(m));
  return out;
}

std::vector<oci::Namespace> namespaces(const OciInputs& in) {
  std::vector<oci::Namespace> out;
  auto add = [&out](const char* type, std::string path = "") {
    out.push_back({type, std::move(path)});
  };
  auto namespace_path = [](int pid, const char* name) {
    return fmt::format("/proc/{}/ns/{}", pid, name);
  };
  if (!in.userns_path.empty()) add("user", in.userns_path);
  add("mount");
  // As in containerd. With v1, programs find their container's ID in /proc/self/cgroup. Node agents
  // in privileged containers look for other pods' cgroups.
  const bool uses_host_cgroups = in.cgroups_v1 || in.container->security.privileged;
  if (!uses_host_cgroups || !in.userns_path.empty()) add("cgroup");
  if (in.target_pid > 0 || in.pause_pid > 0) {
    add("pid", namespace_path(in.target_pid > 0 ? in.target_pid : in.pause_pid, "pid"));
  } else if (!in.sandbox->host_pid) {
    add("pid");
  }
  // Unlisted namespaces are inherited from the shim, which uses the host's if the pod requests
  // that.
  if (!in.sandbox->host_ipc) add("ipc", namespace_path(in.shim_pid, "ipc"));
  if (!in.sandbox->host_network) {
    add("uts", namespace_path(in.shim_pid, "uts"));
    add("network", in.netns_path);
  }
  return out;
}

std::vector<sys::DeviceRule> device_rules(const OciInputs& in) {
  if (in.container->security.privileged) return {{true, 'a', -1, -1, "rwm"}};
  std::vector<sys::DeviceRule> out = {{false, 'a', -1, -1, "rwm"},
                                      {true, 'c', -1, -1, "m"},  // allow mknod, but not open
                                      {true, 'b', -1, -1, "m"}};
  // The last is /dev/net/tun, as in runc. Creating an interface with it requires CAP_NET_ADMIN.
  constexpr std::pair<int, int> standard[] = {{1, 3}, {1, 5}, {1, 7},    {1, 8},   {1, 9},
                                              {5, 0}, {5, 2}, {136, -1}, {10, 200}};
  for (auto [major, minor] : standard) out.push_back({true, 'c', major, minor, "rwm"});
  for (const auto& d : in.devices)
    out.push_back({true, d.type, d.major, d.minor, d.access.empty() ? "rwm" : d.access});
  return out;
}

}  // namespace

bool is_within(const std::string& path, const std::string& directory) {
  return path == directory || path.starts_with(directory + "/");
}

bool is_interface_sysctl(std::string_view name) {
  const auto parts = split(name, '.');
  return parts.size() == 5 && parts[0] == "net" && (parts[2] == "conf" || parts[2] == "neigh") &&
         parts[3] != "all" && parts[3] != "default" && parts[3] != "lo";
}

Result<std::vector<std::string>> effective_command(const ContainerConfig& c) {
  std::vector<std::string> out = !c.command.empty() ? c.command : c.image_config.entrypoint;
  // ENTRYPOINT [""] clears the entrypoint of a base image.
  if (c.command.empty() && out.size() == 1 && out.front().empty()) out.clear();
  const auto& args = !c.args.empty() || !c.command.empty() ? c.args : c.image_config.cmd;
  out.insert(out.end(), args.begin(), args.end());
  if (out.empty()) {
    return invalid("no command specified: neither the container nor its image names one");
  }
  return out;
}

const std::vector<std::string>& default_masked_paths() {
  static const std::vector<std::string> paths = [] {
    std::vector<std::string> out = {
        "/proc/acpi",       "/proc/asound",      "/proc/interrupts",
        "/proc/kcore",      "/proc/keys",        "/proc/latency_stats",
        "/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug",
        "/proc/scsi",       "/sys/firmware",     "/sys/devices/virtual/powercap"};
    for (long cpu = 0, count = ::sysconf(_SC_NPROCESSORS_CONF); cpu < count; ++cpu) {
      std::string path = fmt::format("/sys/devices/system/cpu/cpu{}/thermal_throttle", cpu);
      if (::access(path.c_str(), F_OK) == 0) out.push_back(std::move(path));
    }
    return out;
  }();
  return paths;
}

const std::vector<std::string>& default_readonly_paths() {
  static const std::vector<std::string> paths = {"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys",
                                                 "/proc/sysrq-trigger"};
  return paths;
}

Result<oci::Spec> make_oci_config(const OciInputs& in) {
  const SecurityContext& security = in.container->security;
  oci::Spec out;
  SKIFF_TRY(out.process, process(in));
  out.read_only_root = security.read_only_root;
  SKIFF_TRY(out.mounts, all_mounts(in));
  out.namespaces = namespaces(in);
  for (const auto& [name, value] : in.sandbox->sysctls) {
    if (is_interface_sysctl(name)) out.sysctls[name] = value;
  }
  if (!in.userns_path.empty())
    out.uid_mappings = {{0, in.sandbox->host_id_base, SandboxConfig::id_mapping_size}};
  out.gid_mappings = out.uid_mappings;
  out.cgroups_path = in.cgroups_path;
  out.mount_label = in.selinux.files;
  out.device_rules = device_rules(in);
  out.resources = in.container->resources;
  out.hooks = in.container->hooks;
  out.devices = in.devices;
  out.seccomp = in.seccomp;
  if (!security.privileged) {
    out.masked_paths = security.masked_paths.value_or(default_masked_paths());
    out.readonly_paths = security.readonly_paths.value_or(default_readonly_paths());
  }
  out.annotations = {{"io.kubernetes.cri.container-type", "container"},
                     {"io.kubernetes.cri.container-name", in.container->name},
                     {"io.kubernetes.cri.sandbox-name", in.sandbox->name},
                     {"io.kubernetes.cri.sandbox-namespace", in.sandbox->name_space},
                     {"io.kubernetes.cri.sandbox-uid", in.sandbox->uid}};
  const StringMap& annotations = in.container->annotations;
  if (const auto name = annotations.find(kProgramNameAnnotation); name != annotations.end())
    out.annotations.insert(*name);
  return out;
}

oci::Process make_exec_process(const oci::Spec& config, const std::vector<std::string>& command,
                               bool tty) {
  oci::Process out = config.process;
  out.args = command;
  out.terminal = tty;
  const auto is_term = [](const std::string& variable) { return variable.starts_with("TERM="); };
  if (!tty) return out;
  const auto term = std::ranges::find_if(out.env, is_term);
  (term == out.env.end() ? out.env.emplace_back() : *term) = "TERM=xterm";
  return out;
}

}  // namespace skiff::runtime
