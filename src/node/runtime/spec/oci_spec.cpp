#include "spec/oci_spec.hpp"

#include "spec/seccomp_json.hpp"

namespace skiff::sys {

static void json_fields(api::JsonFields& f, DeviceRule& rule) {
  f("allow", rule.allow);
  f("access", rule.access);
  if (f.reading() || rule.type != 'a') f("type", rule.type);
  if (f.reading() || rule.major >= 0) f("major", rule.major);
  if (f.reading() || rule.minor >= 0) f("minor", rule.minor);
}

}  // namespace skiff::sys

namespace skiff::runtime {

static void json_fields(api::JsonFields& f, HostDevice& d) {
  f("path", d.path);
  f("type", d.type);
  f("major", d.major);
  f("minor", d.minor);
  f("fileMode", d.mode);
  f("uid", d.uid);
  f("gid", d.gid);
}

static void json_fields(api::JsonFields& f, UserIds& user) {
  f.required("uid", user.uid);
  f.required("gid", user.gid);
  f("additionalGids", user.groups);
}

void Hook::json_fields(api::JsonFields& f) {
  static constexpr std::string_view kStages[] = {
      "prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop"};
  f.required("hookName", api::Named{stage, kStages});
  f("path", path);
  f("args", args);
  f("env", env);
  f("timeout", timeout_seconds);
  if (!path.starts_with('/')) f.fail("must have an absolute path");
  if (timeout_seconds <= 0) f.fail("must have a positive timeout");
}

std::string sysctl_path(std::string name) {
  // A slash in a name stands for a dot in the kernel's: net.ipv4.conf.eth0/100.forwarding.
  for (char& c : name) {
    if (c == '.' || c == '/') c = c == '.' ? '/' : '.';
  }
  return "/proc/sys/" + name;
}

namespace oci {

std::vector<shim::HookCall> hook_calls(const Spec& spec, Hook::Stage stage,
                                       const std::string& bundle, const std::string& id) {
  constexpr const char* kStatuses[] = {"creating", "creating", "creating",
                                       "created",  "running",  "stopped"};
  api::Value state = api::encode_record(StringMap{{"ociVersion", "1.0.2"},
                                                  {"id", id},
                                                  {"status", kStatuses[static_cast<int>(stage)]},
                                                  {"bundle", bundle}});
  state.set("annotations", api::encode_record(spec.annotations));
  // The pod's author must not set LD_PRELOAD for a program on the host (CVE-2025-23266).
  const Strings default_env =
      stage == Hook::Stage::start_container
          ? spec.process.env
          : Strings{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"};
  std::vector<shim::HookCall> out;
  for (const Hook& hook : spec.hooks) {
    if (hook.stage != stage) continue;
    out.push_back({.path = hook.path,
                   .args = hook.args.empty() ? Strings{hook.path} : hook.args,
                   .env = hook.env.empty() ? default_env : hook.env,
                   .timeout = std::chrono::seconds(hook.timeout_seconds),
                   .state = api::to_json(state)});
  }
  return out;
}

static void json_fields(api::JsonFields& f, Process& p) {
  f.omit_empty("terminal", p.terminal);
  f.required("user", p.user);
  f("args", p.args);
  f("env", p.env);
  f.omit_empty("skiffDefaultHome", p.default_home);
  f("cwd", p.cwd);
  f.object("capabilities")("bounding", p.bounding);
  f.object("capabilities")("effective", p.effective);
  f.object("capabilities")("permitted", p.permitted);
  f("noNewPrivileges", p.no_new_privileges);
  f("oomScoreAdj", p.oom_score_adj);
  f.omit_empty("apparmorProfile", p.apparmor_profile);
  f.omit_empty("selinuxLabel", p.selinux_label);
}

static void json_fields(api::JsonFields& f, Mount& mount) {
  f("destination", mount.destination);
  f("type", mount.type);
  f("source", mount.source);
  f("options", mount.options);
}

static void json_fields(api::JsonFields& f, Namespace& ns) {
  f("type", ns.type);
  f.omit_empty("path", ns.path);
}

static void json_fields(api::JsonFields& f, IdMapping& ids) {
  f("containerID", ids.container_id);
  f("hostID", ids.host_id);
  f("size", ids.size);
}

void json_fields(api::JsonFields& f, Spec& spec) {
  f("ociVersion", std::string("1.0.2"));
  f.object("root")("path", spec.root_path);
  f.object("root")("readonly", spec.read_only_root);
  f.required("process", spec.process);
  f("mounts", spec.mounts);
  f.omit_empty("cdiHooks", spec.hooks);
  f("annotations", spec.annotations);
  api::JsonFields os = f.object("linux");
  os("namespaces", spec.namespaces);
  os.omit_empty("sysctl", spec.sysctls);
  os.omit_empty("uidMappings", spec.uid_mappings);
  os.omit_empty("gidMappings", spec.gid_mappings);
  os("cgroupsPath", spec.cgroups_path);
  os.omit_empty("mountLabel", spec.mount_label);
  os.omit_empty("devices", spec.devices);
  os("seccomp", spec.seccomp);
  os.omit_empty("maskedPaths", spec.masked_paths);
  os.omit_empty("readonlyPaths", spec.readonly_paths);
  api::JsonFields resources = os.object("resources");
  resources("devices", spec.device_rules);
  Resources& r = spec.resources;
  if (r.memory_limit_bytes) resources.object("memory")("limit", r.memory_limit_bytes);
  if (r.cpu_shares) resources.object("cpu")("shares", r.cpu_shares);
  if (r.cpu_quota_us) resources.object("cpu")("quota", r.cpu_quota_us);
  if (r.cpu_quota_us) resources.object("cpu")("period", r.cpu_period_us);
  if (r.pids_limit) resources.object("pids")("limit", r.pids_limit);
}

}  // namespace oci
}  // namespace skiff::runtime
