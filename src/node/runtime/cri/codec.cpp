#include "cri/codec.hpp"

namespace skiff::runtime {
namespace {

struct SavedVariable : std::pair<std::string, std::string> {
  void json_fields(api::JsonFields& f) {
    f("name", first);
    f("value", second);
  }
};

}  // namespace

void json_fields(api::JsonFields& f, Resources& r) {
  f("cpuShares", r.cpu_shares);
  f("cpuQuota", r.cpu_quota_us);
  f("cpuPeriod", r.cpu_period_us);
  f("memoryLimit", r.memory_limit_bytes);
  f("pidsLimit", r.pids_limit);
  f("oomScoreAdj", r.oom_score_adj);
  f.omit_empty("hugePages", r.huge_pages);
}

static void json_fields(api::JsonFields& f, DnsConfig& dns) {
  f("servers", dns.servers);
  f("searches", dns.searches);
  f("options", dns.options);
}

void json_fields(api::JsonFields& f, SandboxConfig& c) {
  f("name", c.name);
  f("namespace", c.name_space);
  f("uid", c.uid);
  f("attempt", c.attempt);
  f.omit_empty("labels", c.labels);
  f.omit_empty("annotations", c.annotations);
  f("hostname", c.hostname);
  f("logDirectory", c.log_directory);
  f("qosClass", c.qos_class);
  f.omit_empty("hostNetwork", c.host_network);
  f.omit_empty("hostPID", c.host_pid);
  f.omit_empty("hostIPC", c.host_ipc);
  f.omit_empty("shareProcessNamespace", c.share_process_namespace);
  f.omit_empty("ownUsers", c.user_namespace);
  f("userBase", c.host_id_base);
  f.omit_empty("sysctls", c.sysctls);
  f("shmSize", c.shm_size_bytes);
  f("runtimeHandler", c.runtime_handler);
  f.omit_empty("privileged", c.privileged);
  f("resources", c.resources);
  f("dns", c.dns);
}

static void json_fields(api::JsonFields& f, SecurityContext& s) {
  f.omit_empty("privileged", s.privileged);
  f.omit_empty("noNewPrivileges", s.no_new_privileges);
  f.omit_empty("readOnlyRoot", s.read_only_root);
  f.omit_empty("addCapabilities", s.add_capabilities);
  f.omit_empty("dropCapabilities", s.drop_capabilities);
  f("runAsUser", s.run_as_user);
  f("runAsGroup", s.run_as_group);
  f("supplementalGroups", s.supplemental_groups);
  f.omit_empty("strictSupplementalGroups", s.strict_supplemental_groups);
  f("seccompType", api::Numbered{s.seccomp.type, SeccompType::localhost});
  f("seccompProfile", s.seccomp.localhost_path);
  f("apparmor", s.apparmor);
  f.omit_empty("selinux", s.selinux);
  f("maskedPaths", s.masked_paths);
  f("readonlyPaths", s.readonly_paths);
}

static void json_fields(api::JsonFields& f, Mount& m) {
  f("containerPath", m.container_path);
  f("hostPath", m.host_path);
  f("subPath", m.sub_path);
  f.omit_empty("readOnly", m.read_only);
  f.omit_empty("recursiveReadOnly", m.recursive_read_only);
  f.omit_empty("noExec", m.no_exec);
  f.omit_empty("relabel", m.relabel);
  f("propagation", api::Numbered{m.propagation, Propagation::bidirectional});
}

static void json_fields(api::JsonFields& f, Device& d) {
  f("hostPath", d.host_path);
  f("containerPath", d.container_path);
  f("permissions", d.permissions);
}

void json_fields(api::JsonFields& f, ContainerConfig& c) {
  f("name", c.name);
  f("attempt", c.attempt);
  f("image", c.image);
  f("imageID", c.image_id);
  f("imageDigest", c.image_digest);
  f("imageConfig", c.image_config);
  f.omit_empty("volumeImages", c.volume_images);
  f.omit_empty("layers", c.rootfs.lower_dirs);
  f.omit_empty("labels", c.labels);
  f.omit_empty("annotations", c.annotations);
  f.omit_empty("command", c.command);
  f.omit_empty("args", c.args);
  f("workingDir", c.working_dir);
  f("logPath", c.log_path);
  f("logMaxBytes", c.log_max_bytes);
  f("logMaxFiles", c.log_max_files);
  f.omit_empty("stdin", c.stdin_open);
  f.omit_empty("stdinOnce", c.stdin_once);
  f.omit_empty("tty", c.tty);
  f("stopSignal", c.stop_signal);
  f("processTarget", c.target_container_id);
  f("resources", c.resources);
  f("security", c.security);
  f("mounts", c.mounts);
  f("devices", c.devices);
  f.omit_empty("cdiHooks", c.hooks);
  std::vector<SavedVariable> env;
  for (const auto& variable : c.env) env.push_back({variable});
  f("env", env);
  if (f.reading()) c.env.assign(env.begin(), env.end());
}

void json_fields(api::JsonFields& f, SandboxFile& file) {
  f("id", file.id);
  f("createdAt", file.created_at);
  f.required("config", file.config);
}

void json_fields(api::JsonFields& f, ContainerFile& file) {
  f("id", file.status.id);
  f("createdAt", file.status.created_at);
  f("user", file.status.user);
  f("group", file.status.group);
  f("groups", file.status.groups);
  f("canonicalSources", file.canonical_sources);
  f("overlay", file.overlay);
  f("stateBytes", file.state_bytes);
  f.required("config", file.status.config);
}

}  // namespace skiff::runtime
