#include "spec/oci_config.hpp"

#include <sys/stat.h>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/security.hpp"
#include "spec/mount_order.hpp"

namespace skiff::runtime {
namespace {

using api::Value;

Value string_array(const std::vector<std::string>& list) {
  Value out = Value::array();
  for (const auto& s : list) out.push_back(s);
  return out;
}

Value string_array(std::initializer_list<const char*> list) {
  Value out = Value::array();
  for (const char* s : list) out.push_back(s);
  return out;
}

std::vector<std::string> environment(const OciInputs& in) {
  const auto& c = *in.container;
  std::vector<std::string> env;
  std::map<std::string, std::size_t> positions;
  const auto set = [&](const std::string& name, const std::string& value) {
    const auto [it, added] = positions.try_emplace(name, env.size());
    (added ? env.emplace_back() : env[it->second]) = name + "=" + value;
  };
  set("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
  set("HOSTNAME", in.hostname);
  if (c.tty) set("TERM", "xterm");
  for (const auto& entry : c.image_config.env) {
    auto equals = entry.find('=');
    if (equals != std::string::npos) set(entry.substr(0, equals), entry.substr(equals + 1));
  }
  for (const auto& [name, value] : c.env) set(name, value);
  const auto home = positions.find("HOME");
  if (home == positions.end() || env[home->second] == "HOME=") set("HOME", in.user.home);
  return env;
}

Value capability_names(sys::CapabilitySet set) {
  Value out = Value::array();
  for (int i = 0; i < 64; ++i) {
    if (((set >> static_cast<unsigned>(i)) & 1U) == 0) continue;
    if (auto name = sys::capability_name(i); !name.empty()) out.push_back(name);
  }
  return out;
}

Result<Value> capabilities(const SecurityContext& security) {
  sys::CapabilitySet set = sys::all_capabilities();
  if (!security.privileged) {
    SKIFF_TRY(set, sys::adjust_capabilities(sys::default_capabilities(), security.add_capabilities,
                                            security.drop_capabilities));
  }
  set &= sys::bounding_capabilities();  // cannot exceed our bounding set
  Value names = capability_names(set);
  return Value::object({{"bounding", names}, {"effective", names}, {"permitted", names}});
}

Result<Value> rlimits(const StringMap& limits) {
  Value out = Value::array();
  for (const auto& [name, value] : limits) {
    auto colon = value.find(':');
    auto number = [](std::string_view text) -> std::optional<std::int64_t> {
      if (text == "unlimited" || text == "-1") return -1;
      return parse_integer(text);
    };
    auto soft = number(std::string_view(value).substr(0, colon));
    auto hard =
        colon == std::string::npos ? soft : number(std::string_view(value).substr(colon + 1));
    if (!soft || !hard) {
      return Error{Code::invalid, "rlimit " + name + ": \"" + value + "\" is not SOFT:HARD"};
    }
    out.push_back(Value::object({{"type", name}, {"soft", *soft}, {"hard", *hard}}));
  }
  return out;
}

Result<Value> process(const OciInputs& in) {
  const auto& c = *in.container;
  Value user = Value::object({{"uid", in.user.uid}, {"gid", in.user.gid}});
  Value& groups = user.set("additionalGids", Value::array());
  for (auto g : in.user.groups) groups.push_back(g);
  SKIFF_TRY(auto command, effective_command(c));
  std::string cwd = !c.working_dir.empty() ? c.working_dir : c.image_config.working_dir;
  if (!cwd.starts_with('/')) cwd.insert(0, "/");
  SKIFF_TRY(Value caps, capabilities(c.security));
  SKIFF_TRY(Value limits, rlimits(c.rlimits));
  Value out = Value::object();
  if (c.tty) out.set("terminal", true);
  out.set("user", std::move(user));
  out.set("args", string_array(command));
  out.set("env", string_array(environment(in)));
  out.set("cwd", cwd);
  out.set("capabilities", std::move(caps));
  if (!limits.empty()) out.set("rlimits", std::move(limits));
  out.set("noNewPrivileges", c.security.no_new_privileges && !c.security.privileged);
  out.set("oomScoreAdj", c.resources.oom_score_adj);
  if (!in.apparmor.empty()) out.set("apparmorProfile", in.apparmor);
  if (!in.selinux.process.empty()) out.set("selinuxLabel", in.selinux.process);
  return out;
}

Value mount(std::string_view target, std::string_view type, std::string_view source,
            Value options) {
  return Value::object({{"destination", target},
                        {"type", type},
                        {"source", source},
                        {"options", std::move(options)}});
}

Value bind_mount(const Mount& m) {
  Value options = string_array({"rbind"});
  switch (m.propagation) {
    case Propagation::none:
      options.push_back("rprivate");
      break;
    case Propagation::host_to_container:
      options.push_back("rslave");
      break;
    case Propagation::bidirectional:
      options.push_back("rshared");
      break;
  }
  if (m.recursive_read_only) {
    options.push_back("rro");
  } else {
    options.push_back(m.read_only ? "ro" : "rw");
  }
  if (m.no_exec) options.push_back("noexec");
  return mount(m.container_path, "bind", m.host_path, std::move(options));
}

void add_system_mounts(const OciInputs& in, Value& out) {
  const bool privileged = in.container->security.privileged;
  const char* access = privileged ? "rw" : "ro";
  out.push_back(mount("/proc", "proc", "proc", string_array({"nosuid", "noexec", "nodev"})));
  out.push_back(mount("/dev", "tmpfs", "tmpfs",
                      string_array({"nosuid", "strictatime", "mode=755", "size=65536k"})));
  out.push_back(mount(
      "/dev/pts", "devpts", "devpts",
      string_array({"nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"})));
  out.push_back(
      mount("/dev/mqueue", "mqueue", "mqueue", string_array({"nosuid", "noexec", "nodev"})));
  out.push_back(
      mount("/sys", "sysfs", "sysfs", string_array({"nosuid", "noexec", "nodev", access})));
  out.push_back(mount("/sys/fs/cgroup", "cgroup", "cgroup",
                      string_array({"nosuid", "noexec", "nodev", "relatime", access})));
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

Result<Value> all_mounts(const OciInputs& in) {
  Value out = Value::array();
  add_system_mounts(in, out);
  std::vector<Mount> mounts = in.mounts;
  add_pod_mounts(in, mounts);
  sort_mounts(mounts);
  if (in.finalize_mounts) SKIFF_CHECK(in.finalize_mounts(mounts));
  // A volume replaces a system mount with the same target. System mounts below it would be hidden,
  // and their mount points would be resolved in the image.
  auto& list = out.mutable_items();
  std::erase_if(list, [&](const Value& item) {
    return std::any_of(mounts.begin(), mounts.end(), [&](const Mount& m) {
      return is_within(item["destination"].as_string(), m.container_path);
    });
  });
  // These come first so that they never hide a volume of the pod.
  for (const auto& m : in.anonymous_volumes) out.push_back(bind_mount(m));
  for (const auto& m : mounts) out.push_back(bind_mount(m));
  return out;
}

Value namespaces(const OciInputs& in) {
  Value out = Value::array();
  auto add = [&out](std::string_view type, std::string path = "") {
    Value& item = out.push_back(Value::object({{"type", type}}));
    if (!path.empty()) item.set("path", std::move(path));
  };
  auto namespace_path = [](int pid, const char* name) {
    return "/proc/" + std::to_string(pid) + "/ns/" + name;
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

Value device_rule(bool allow, std::string_view type, std::int64_t major, std::int64_t minor,
                  std::string_view access) {
  Value rule = Value::object({{"allow", allow}});
  if (type != "a") rule.set("type", type);
  if (major >= 0) rule.set("major", major);
  if (minor >= 0) rule.set("minor", minor);
  rule.set("access", access);
  return rule;
}

Value device_rules(const OciInputs& in) {
  Value out = Value::array();
  if (in.container->security.privileged) {
    out.push_back(device_rule(true, "a", -1, -1, "rwm"));
    return out;
  }
  out.push_back(device_rule(false, "a", -1, -1, "rwm"));
  out.push_back(device_rule(true, "c", -1, -1, "m"));  // allow mknod, but not open
  out.push_back(device_rule(true, "b", -1, -1, "m"));
  // The last is /dev/net/tun, as in runc. Creating an interface with it requires CAP_NET_ADMIN.
  constexpr std::pair<int, int> standard[] = {{1, 3}, {1, 5}, {1, 7},    {1, 8},   {1, 9},
                                              {5, 0}, {5, 2}, {136, -1}, {10, 200}};
  for (auto [major, minor] : standard) {
    out.push_back(device_rule(true, "c", major, minor, "rwm"));
  }
  for (const auto& d : in.devices) {
    out.push_back(device_rule(true, std::string(1, d.type), d.major, d.minor, d.access));
  }
  return out;
}

Value resources(const OciInputs& in) {
  const Resources& r = in.container->resources;
  Value out = Value::object({{"devices", device_rules(in)}});
  if (r.memory_limit_bytes) out.set("memory", Value::object({{"limit", r.memory_limit_bytes}}));
  Value cpu = Value::object();
  if (r.cpu_shares) cpu.set("shares", static_cast<std::int64_t>(r.cpu_shares));
  if (r.cpu_quota_us) {
    cpu.set("quota", r.cpu_quota_us);
    cpu.set("period", static_cast<std::int64_t>(r.cpu_period_us));
  }
  if (!cpu.empty()) out.set("cpu", std::move(cpu));
  if (r.pids_limit) out.set("pids", Value::object({{"limit", r.pids_limit}}));
  return out;
}

Value linux_section(const OciInputs& in) {
  const SecurityContext& security = in.container->security;
  Value out = Value::object();
  out.set("namespaces", namespaces(in));
  if (!in.userns_path.empty()) {
    const Value ids = Value::object({{"containerID", 0},
                                     {"hostID", in.sandbox->host_id_base},
                                     {"size", SandboxConfig::id_mapping_size}});
    out.set("uidMappings", Value::array({ids}));
    out.set("gidMappings", Value::array({ids}));
  }
  out.set("cgroupsPath", in.cgroups_path);
  if (!in.selinux.files.empty()) out.set("mountLabel", in.selinux.files);
  out.set("resources", resources(in));
  Value devices = Value::array();
  for (const auto& d : in.devices) {
    devices.push_back(Value::object({{"path", d.path},
                                     {"type", std::string(1, d.type)},
                                     {"major", d.major},
                                     {"minor", d.minor},
                                     {"fileMode", static_cast<std::int64_t>(d.mode)},
                                     {"uid", d.uid},
                                     {"gid", d.gid}}));
  }
  if (!devices.empty()) out.set("devices", std::move(devices));
  if (!in.seccomp.is_null()) out.set("seccomp", in.seccomp);
  if (!security.privileged) {
    out.set("maskedPaths", string_array(security.masked_paths.value_or(default_masked_paths())));
    out.set("readonlyPaths",
            string_array(security.readonly_paths.value_or(default_readonly_paths())));
  }
  return out;
}

}  // namespace

bool is_within(const std::string& path, const std::string& directory) {
  return path == directory || path.starts_with(directory + "/");
}

Result<std::vector<std::string>> effective_command(const ContainerConfig& c) {
  std::vector<std::string> out = !c.command.empty() ? c.command : c.image_config.entrypoint;
  // ENTRYPOINT [""] clears the entrypoint of a base image.
  if (c.command.empty() && out.size() == 1 && out.front().empty()) out.clear();
  const auto& args = !c.args.empty() || !c.command.empty() ? c.args : c.image_config.cmd;
  out.insert(out.end(), args.begin(), args.end());
  if (out.empty()) {
    return Error{Code::invalid,
                 "no command specified: neither the container nor its image names one"};
  }
  return out;
}

const std::vector<std::string>& default_masked_paths() {
  static const std::vector<std::string> paths = {"/proc/acpi",
                                                 "/proc/asound",
                                                 "/proc/interrupts",
                                                 "/proc/kcore",
                                                 "/proc/keys",
                                                 "/proc/latency_stats",
                                                 "/proc/timer_list",
                                                 "/proc/timer_stats",
                                                 "/proc/sched_debug",
                                                 "/proc/scsi",
                                                 "/sys/firmware",
                                                 "/sys/devices/virtual/powercap",
                                                 "/sys/devices/system/cpu/cpu0/thermal_throttle"};
  return paths;
}

const std::vector<std::string>& default_readonly_paths() {
  static const std::vector<std::string> paths = {"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys",
                                                 "/proc/sysrq-trigger"};
  return paths;
}

Result<Value> make_oci_config(const OciInputs& in) {
  SKIFF_TRY(Value process_object, process(in));
  Value out = Value::object();
  out.set("ociVersion", "1.0.2");
  out.set("process", std::move(process_object));
  out.set("root",
          Value::object({{"path", "rootfs"}, {"readonly", in.container->security.read_only_root}}));
  SKIFF_TRY(Value mounts, all_mounts(in));
  out.set("mounts", std::move(mounts));
  out.set("linux", linux_section(in));
  out.set("annotations",
          Value::object({{"io.kubernetes.cri.container-type", "container"},
                         {"io.kubernetes.cri.container-name", in.container->name},
                         {"io.kubernetes.cri.sandbox-name", in.sandbox->name},
                         {"io.kubernetes.cri.sandbox-namespace", in.sandbox->name_space},
                         {"io.kubernetes.cri.sandbox-uid", in.sandbox->uid}}));
  return out;
}

Value make_exec_process(const Value& config, const std::vector<std::string>& command, bool tty) {
  Value out = config["process"];
  out.set("args", string_array(command));
  out.set("terminal", tty);
  if (!tty) return out;
  Value& env = out.member("env");
  bool has_term = std::any_of(env.items().begin(), env.items().end(),
                              [](const Value& v) { return v.as_string().starts_with("TERM="); });
  if (!has_term) env.push_back("TERM=xterm");
  return out;
}

}  // namespace skiff::runtime
