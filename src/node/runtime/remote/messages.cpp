#include "remote/messages.hpp"

#include "cri/codec.hpp"
#include "cri/files.hpp"
#include "remote/systemd_slices.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime::remote {
namespace {

// What the CRI does not return is kept in this annotation, so it lives as long as its object.
constexpr const char* kConfigAnnotation = "skiff.io/config";
constexpr const char* kCgroupDriverAnnotation = "skiff.io/cgroup-driver";

struct SavedContainer : ContainerConfig {
  std::string sandbox_id;

  void json_fields(api::JsonFields& f) {
    f.visit<ContainerConfig&>(*this);
    f("sandboxID", sandbox_id);
  }
};

// The labels by which crictl and node agents recognize a pod.
StringMap with_pod_labels(StringMap labels, const SandboxConfig& pod,
                          const RemoteOptions& options) {
  labels["io.kubernetes.pod.name"] = pod.name;
  labels["io.kubernetes.pod.namespace"] = pod.name_space;
  labels["io.kubernetes.pod.uid"] = pod.uid;
  labels[kOwnerLabel] = cgroup_name(options.state_dir);
  return labels;
}

v1::LinuxSecurity linux_security(const SecurityContext& s, const SandboxConfig& pod,
                                 const std::string& target) {
  using enum v1::NamespaceOption::Mode;
  v1::LinuxSecurity out{s};
  auto pid = pod.share_process_namespace ? of_pod : of_container;
  if (pod.host_pid) pid = of_node;
  if (!target.empty()) pid = of_target;
  out.namespaces = {pod.host_network ? of_node : of_pod, pid, pod.host_ipc ? of_node : of_pod,
                    target};
  if (StringMap label = s.selinux; !label.empty())
    out.selinux_options = {label["user"], label["role"], label["type"], label["level"]};
  if (s.run_as_user) out.uid = grpc::Int64Value{*s.run_as_user};
  if (s.run_as_group) out.gid = grpc::Int64Value{*s.run_as_group};
  return out;
}

v1::ContainerSecurity container_security(const ContainerConfig& config, const SandboxConfig& pod,
                                         const RemoteOptions& options) {
  using enum SeccompType;
  const SecurityContext& s = config.security;
  v1::ContainerSecurity out{linux_security(s, pod, config.target_container_id)};
  // Runtimes take the user from the image, but refuse a group without a user.
  if (!out.uid && out.gid) {
    if (const auto uid = image_uid(config.image_config.user)) out.uid = grpc::Int64Value{*uid};
    if (!out.uid) out.username = config.image_config.user;
  }
  // Runtimes have no defaults for these.
  out.masked = s.masked_paths.value_or(default_masked_paths());
  out.readonly = s.readonly_paths.value_or(default_readonly_paths());
  out.seccomp_profile.type = s.seccomp.type;
  if (s.seccomp.type == localhost)
    out.seccomp_profile.localhost_ref =
        options.seccomp_profile_root + "/" + s.seccomp.localhost_path;
  constexpr std::string_view kLocal = "localhost/";
  if (s.apparmor.starts_with(kLocal)) {
    out.apparmor_profile = {localhost, s.apparmor.substr(kLocal.size())};
  } else if (!s.apparmor.empty()) {
    out.apparmor_profile = {s.apparmor == "unconfined" ? unconfined : runtime_default, ""};
  }
  return out;
}

// "2MB", as the kernel names its hugetlb files.
std::string page_size_name(std::int64_t bytes) {
  if (bytes >= 1 << 30) return fmt::format("{}GB", bytes >> 30);
  return bytes >= 1 << 20 ? fmt::format("{}MB", bytes >> 20) : fmt::format("{}KB", bytes >> 10);
}

// One unreadable object must not keep the others from being listed.
template <class Config>
Config saved_config(const std::string& id, StringMap& annotations) {
  Result<Config> saved = api::parse_record<Config>(annotations[kConfigAnnotation]);
  if (saved) return std::move(*saved);
  log::warn("runtime", "failed to read a saved configuration",
            {{"id", id}, {"error", saved.error()}});
  return {};
}

std::optional<WallTime> cri_time(std::int64_t nanoseconds) {
  if (nanoseconds <= 0) return std::nullopt;
  return WallTime(std::chrono::microseconds(nanoseconds / 1000));
}

}  // namespace

void set_cgroup_driver(SandboxConfig& config, CgroupDriver driver) {
  config.annotations[kCgroupDriverAnnotation] =
      driver == CgroupDriver::systemd ? "systemd" : "cgroupfs";
}

CgroupDriver cgroup_driver_of(const SandboxConfig& config) {
  const auto found = config.annotations.find(kCgroupDriverAnnotation);
  const bool systemd = found != config.annotations.end() && found->second == "systemd";
  return systemd ? CgroupDriver::systemd : CgroupDriver::cgroupfs;
}

v1::LinuxResources encode_resources(const Resources& r, const StringMap& unified) {
  v1::LinuxResources out{r, unified, r.memory_limit_bytes};
  for (const auto& [page, limit] : cgroup_limits(r).huge_pages)
    out.hugepage_limits.emplace_back(page_size_name(page), limit);
  return out;
}

v1::PodSandboxConfig encode_sandbox(const SandboxConfig& c, const RemoteOptions& options) {
  v1::PodSandboxConfig out{c};
  SandboxConfig saved = c;
  saved.drop_metadata();
  out.annotations[kConfigAnnotation] = api::record_json(saved);
  out.labels = with_pod_labels(c.labels, c, options);
  const std::string root = cgroup_name(options.state_dir), group = pod_cgroup(c);
  const bool systemd = cgroup_driver_of(c) == CgroupDriver::systemd;
  out.cgroup_parent = systemd ? slice_path(root, group) : "/" + root + "/" + group;
  out.linux_security = {linux_security(c.security, c, "")};
  out.linux_security.privileged = c.privileged;
  // The CRI forbids a group without a user.
  if (!c.security.run_as_user) out.linux_security.gid.reset();
  out.linux_resources = encode_resources(c.resources);
  return out;
}

Result<void> check_supported(const ContainerConfig& config, const SandboxConfig& pod,
                             const RuntimeInfo& runtime) {
  const auto lacks = [&](const char* what) {
    return invalid(runtime.name + " " + runtime.version + " does not report support for " + what);
  };
  if (!config.stop_signal.empty())
    return invalid("lifecycle.stopSignal requires the built-in container runtime");
  if (config.security.strict_supplemental_groups && !runtime.supplemental_groups_policy)
    return lacks("supplementalGroupsPolicy: Strict");
  const auto handler = std::ranges::find(runtime.handlers, pod.runtime_handler, &Handler::name);
  if (std::ranges::any_of(config.mounts, &Mount::recursive_read_only) &&
      (handler == runtime.handlers.end() || !handler->recursive_read_only_mounts))
    return lacks("recursiveReadOnly");
  // No feature stands for CDI, but containerd enables it from the version that lists its handlers.
  if (!config.cdi_devices.empty() && runtime.handlers.empty()) return lacks("CDI hooks");
  return {};
}

v1::ContainerConfig encode_container(const ContainerConfig& c, const SandboxStatus& sandbox,
                                     const RemoteOptions& options, const StringMap& unified) {
  v1::ContainerConfig out{c, encode_resources(c.resources, unified),
                          container_security(c, sandbox.config, options)};
  out.labels = with_pod_labels(c.labels, sandbox.config, options);
  out.labels["io.kubernetes.container.name"] = c.name;
  SavedContainer kept;
  kept.sandbox_id = sandbox.id;
  kept.name = c.name;
  kept.attempt = c.attempt;
  kept.image = c.image;
  kept.image_id = c.image_id;
  kept.image_digest = c.image_digest;
  kept.log_max_bytes = c.log_max_bytes;
  kept.log_max_files = c.log_max_files;
  kept.stdin_open = c.stdin_open;
  kept.stdin_once = c.stdin_once;
  kept.tty = c.tty;
  kept.resources = c.resources;
  out.annotations[kConfigAnnotation] = api::record_json(kept);
  for (const std::string& name : c.cdi_devices) out.cdi.push_back({name});
  return out;
}

SandboxStatus decode_sandbox(v1::PodSandboxStatus status) {
  SandboxStatus out;
  out.id = status.id;
  out.state = status.not_ready ? SandboxState::not_ready : SandboxState::ready;
  out.created_at = cri_time(status.created_at).value_or(WallTime());
  out.config = saved_config<SandboxConfig>(status.id, status.annotations);
  out.config.labels = std::move(status.labels);
  out.config.annotations = std::move(status.annotations);
  if (!status.ip.empty()) out.ips.push_back(status.ip);
  for (const auto& ip : status.additional_ips) out.ips.push_back(ip.value);
  return out;
}

// A container in an unknown state may still be running.
ContainerState container_state(v1::State state) {
  if (state == v1::State::created) return ContainerState::created;
  return state == v1::State::exited ? ContainerState::exited : ContainerState::running;
}

ContainerStatus decode_container(v1::ContainerStatus status) {
  ContainerStatus out = status;
  const auto saved = saved_config<SavedContainer>(status.id, status.annotations);
  out.sandbox_id = saved.sandbox_id;
  out.config = saved;
  out.state = container_state(status.cri_state);
  out.created_at = cri_time(status.created).value_or(WallTime());
  out.started_at = cri_time(status.started);
  out.finished_at = cri_time(status.finished);
  out.user_known = status.ids.has_value();
  if (!status.ids) return out;
  out.user = status.ids->uid;
  out.group = status.ids->gid;
  out.groups = status.ids->groups;
  return out;
}

void decode_runtime_status(const v1::StatusResponse& response, RuntimeInfo& info) {
  info.message = "the container runtime reports no status";
  info.network_message = "the container runtime reports no network status";
  for (const v1::RuntimeCondition& c : response.conditions) {
    const std::string problem =
        c.status ? "" : fmt::format("{} reports {}=false: {}", info.name, c.type, c.message);
    if (c.type == "RuntimeReady") info.message = problem;
    if (c.type == "NetworkReady") info.network_message = problem;
  }
  info.ready = info.message.empty();
  info.handlers = response.handlers;
  info.supplemental_groups_policy = response.supplemental_groups_policy;
}

Usage decode_usage(const v1::ContainerStats& stats, WallTime now) {
  Usage out{stats, cri_time(stats.cpu->timestamp).value_or(now)};
  out.cpu_nanoseconds = stats.cpu->nanoseconds;
  return out;
}

}  // namespace skiff::runtime::remote
