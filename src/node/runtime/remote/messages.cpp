#include "remote/messages.hpp"

#include "cri/codec.hpp"
#include "cri/files.hpp"
#include "remote/systemd_slices.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/node/runtime/cgroup_name.hpp"
#include "skiff/node/runtime/image_user.hpp"

namespace skiff::runtime::remote {
namespace {

using grpc::Message;

// What the CRI does not return is kept in this annotation, so it lives as long as its object.
constexpr const char* kConfigAnnotation = "skiff.io/config";
constexpr const char* kCgroupDriverAnnotation = "skiff.io/cgroup-driver";

enum NamespaceMode : std::uint8_t { kOfPod = 0, kOfContainer = 1, kOfNode = 2, kOfTarget = 3 };
enum ProfileType : std::uint8_t { kRuntimeDefault = 0, kUnconfined = 1, kLocalhost = 2 };

std::uint64_t as_varint(std::int64_t value) { return static_cast<std::uint64_t>(value); }
std::string int64_value(std::int64_t value) { return Message().number(1, as_varint(value)).take(); }

void add_texts(Message& out, std::uint32_t field, const std::vector<std::string>& texts) {
  for (const std::string& text : texts) out.item(field, text);
}

// The labels by which crictl and node agents recognize a pod.
StringMap with_pod_labels(StringMap labels, const SandboxConfig& pod,
                          const RemoteOptions& options) {
  labels["io.kubernetes.pod.name"] = pod.name;
  labels["io.kubernetes.pod.namespace"] = pod.name_space;
  labels["io.kubernetes.pod.uid"] = pod.uid;
  labels[kOwnerLabel] = cgroup_name(options.state_dir);
  return labels;
}

std::string namespace_options(const SandboxConfig& pod, const std::string& target) {
  NamespaceMode pid = pod.share_process_namespace ? kOfPod : kOfContainer;
  if (pod.host_pid) pid = kOfNode;
  if (!target.empty()) pid = kOfTarget;
  Message out;
  out.number(1, pod.host_network ? kOfNode : kOfPod).number(2, pid);
  return out.number(3, pod.host_ipc ? kOfNode : kOfPod).text(4, target).take();
}

std::string security_profile(ProfileType type, std::string_view localhost = "") {
  return Message().number(1, type).text(2, localhost).take();
}

std::string selinux_option(const SecurityContext& s) {
  Message selinux;
  std::uint32_t field = 1;
  for (const char* part : {"user", "role", "type", "level"}) {
    const auto found = s.selinux.find(part);
    selinux.text(field++, found != s.selinux.end() ? found->second : "");
  }
  return selinux.take();
}

std::string packed_groups(const SecurityContext& s) {
  std::string packed;  // Message::number() would omit the group 0
  for (const std::int64_t group : s.supplemental_groups) {
    std::uint64_t rest = as_varint(group);
    for (; rest >= 0x80; rest >>= 7U) packed += static_cast<char>(rest | 0x80U);
    packed += static_cast<char>(rest);
  }
  return packed;
}

void add_profiles(Message& out, const SecurityContext& s, const std::string& seccomp_root) {
  if (s.seccomp.type == SeccompType::localhost) {
    out.item(15, security_profile(kLocalhost, seccomp_root + "/" + s.seccomp.localhost_path));
  } else {
    const bool unconfined = s.seccomp.type == SeccompType::unconfined;
    out.item(15, security_profile(unconfined ? kUnconfined : kRuntimeDefault));
  }
  constexpr std::string_view kLocal = "localhost/";
  if (s.apparmor.starts_with(kLocal)) {
    out.item(16, security_profile(kLocalhost, s.apparmor.substr(kLocal.size())));
  } else if (!s.apparmor.empty()) {
    out.item(16, security_profile(s.apparmor == "unconfined" ? kUnconfined : kRuntimeDefault));
  }
  out.text(9, s.apparmor);
  if (!s.selinux.empty()) out.item(4, selinux_option(s));
}

void add_user(Message& out, const SecurityContext& s, const std::string& image_user) {
  std::optional<std::int64_t> uid = s.run_as_user;
  // Runtimes take the user from the image, but refuse a group without a user.
  if (!uid && s.run_as_group) {
    uid = image_uid(image_user);
    if (!uid) out.text(6, image_user);
  }
  if (uid) out.item(5, int64_value(*uid));
  if (s.run_as_group) out.item(12, int64_value(*s.run_as_group));
  out.text(8, packed_groups(s)).number(17, s.strict_supplemental_groups ? 1 : 0);
}

std::string container_security(const ContainerConfig& config, const SandboxConfig& pod,
                               const RemoteOptions& options) {
  const SecurityContext& s = config.security;
  Message capabilities, out;
  add_texts(capabilities, 1, s.add_capabilities);
  add_texts(capabilities, 2, s.drop_capabilities);
  out.item(1, capabilities.take()).number(2, s.privileged);
  out.item(3, namespace_options(pod, config.target_container_id));
  out.number(7, s.read_only_root).number(11, s.no_new_privileges);
  add_user(out, s, config.image_config.user);
  // Runtimes have no defaults for these.
  add_texts(out, 13, s.masked_paths.value_or(default_masked_paths()));
  add_texts(out, 14, s.readonly_paths.value_or(default_readonly_paths()));
  add_profiles(out, s, options.seccomp_profile_root);
  return out.take();
}

std::string sandbox_security(const SandboxConfig& pod) {
  const SecurityContext& s = pod.security;
  Message out;
  out.item(1, namespace_options(pod, "")).number(6, pod.privileged);
  if (!s.selinux.empty()) out.item(2, selinux_option(s));
  if (s.run_as_user) out.item(3, int64_value(*s.run_as_user));
  // The CRI forbids a group without a user.
  if (s.run_as_user && s.run_as_group) out.item(8, int64_value(*s.run_as_group));
  out.text(5, packed_groups(s)).number(11, s.strict_supplemental_groups ? 1 : 0);
  return out.item(9, security_profile(kRuntimeDefault)).take();
}

std::string mount_message(const Mount& m) {
  static_assert(static_cast<int>(Propagation::bidirectional) == 2, "as in the CRI");
  Message out;
  out.text(1, m.container_path).text(2, m.host_path).number(3, m.read_only).number(4, m.relabel);
  return out.number(5, static_cast<std::uint64_t>(m.propagation))
      .number(8, m.recursive_read_only)
      .take();
}

// "2MB", as the kernel names its hugetlb files.
std::string page_size_name(std::int64_t bytes) {
  if (bytes >= 1 << 30) return std::to_string(bytes >> 30) + "GB";
  return bytes >= 1 << 20 ? std::to_string(bytes >> 20) + "MB" : std::to_string(bytes >> 10) + "KB";
}

api::Value saved_config(const Reply& status, std::uint32_t annotations) {
  Result<api::Value> saved = api::parse_json(status.entry(annotations, kConfigAnnotation));
  return saved ? std::move(*saved) : api::Value();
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

std::string encode_resources(const Resources& r, const StringMap& unified) {
  Message out;
  out.number(1, r.cpu_period_us).number(2, as_varint(r.cpu_quota_us)).number(3, r.cpu_shares);
  out.number(4, as_varint(r.memory_limit_bytes)).number(5, as_varint(r.oom_score_adj));
  for (const auto& [page, limit] : cgroup_limits(r).huge_pages)
    out.item(8, Message().text(1, page_size_name(page)).number(2, as_varint(limit)).take());
  out.map(9, unified);
  return out.number(10, as_varint(r.memory_limit_bytes)).take();  // memory and swap together
}

std::string encode_sandbox(const SandboxConfig& c, const RemoteOptions& options) {
  Message out;
  out.item(
      1,
      Message().text(1, c.name).text(2, c.uid).text(3, c.name_space).number(4, c.attempt).take());
  out.text(2, c.hostname).text(3, c.log_directory);
  if (c.dns) {
    Message dns;
    add_texts(dns, 1, c.dns->servers);
    add_texts(dns, 2, c.dns->searches);
    add_texts(dns, 3, c.dns->options);
    out.item(4, dns.take());
  }
  SandboxConfig saved = c;
  saved.labels.clear();
  saved.annotations.clear();
  StringMap annotations = c.annotations;
  annotations[kConfigAnnotation] = api::to_json(to_value(saved));
  out.map(6, with_pod_labels(c.labels, c, options)).map(7, annotations);
  Message linux_config;
  const std::string root = cgroup_name(options.state_dir), group = pod_cgroup(c);
  const bool systemd = cgroup_driver_of(c) == CgroupDriver::systemd;
  linux_config.text(1, systemd ? slice_path(root, group) : "/" + root + "/" + group);
  linux_config.item(2, sandbox_security(c))
      .map(3, c.sysctls)
      .item(5, encode_resources(c.resources));
  return out.item(8, linux_config.take()).take();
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

std::string encode_container(const ContainerConfig& c, const SandboxStatus& sandbox,
                             const RemoteOptions& options, const StringMap& unified) {
  Message out;
  out.item(1, Message().text(1, c.name).number(2, c.attempt).take());
  out.item(2, Message().text(1, c.image_id).text(18, c.image).take());
  add_texts(out, 3, c.command);
  add_texts(out, 4, c.args);
  out.text(5, c.working_dir);
  for (const auto& [name, value] : c.env)
    out.item(6, Message().text(1, name).text(2, value).take());
  for (const Mount& mount : c.mounts) out.item(7, mount_message(mount));
  for (const Device& d : c.devices)
    out.item(
        8, Message().text(1, d.container_path).text(2, d.host_path).text(3, d.permissions).take());
  StringMap labels = with_pod_labels(c.labels, sandbox.config, options);
  labels["io.kubernetes.container.name"] = c.name;
  ContainerConfig kept;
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
  api::Value saved = to_value(kept);
  saved.set("sandboxID", sandbox.id);
  StringMap annotations = c.annotations;
  annotations[kConfigAnnotation] = api::to_json(saved);
  out.map(9, labels).map(10, annotations).text(11, c.log_path);
  out.number(12, c.stdin_open).number(13, c.stdin_once).number(14, c.tty);
  Message linux_config;
  linux_config.item(1, encode_resources(c.resources, unified));
  linux_config.item(2, container_security(c, sandbox.config, options));
  for (const std::string& name : c.cdi_devices) out.item(17, Message().text(1, name).take());
  return out.item(15, linux_config.take()).take();
}

SandboxStatus decode_sandbox(const Reply& status) {
  SandboxStatus out;
  out.id = status.text(1);
  out.state = status.number(3) == 0 ? SandboxState::ready : SandboxState::not_ready;
  out.created_at = status.time(4).value_or(WallTime());
  out.config = sandbox_config(saved_config(status, 8));
  if (auto labels = status.map(7)) out.config.labels = std::move(*labels);
  if (auto annotations = status.map(8)) out.config.annotations = std::move(*annotations);
  const Reply network = status.message(5);
  if (network.has(1)) out.ips.push_back(network.text(1));
  for (const Reply& ip : network.messages(2)) out.ips.push_back(ip.text(1));
  return out;
}

// A container in an unknown state may still be running.
ContainerState container_state(std::uint64_t number) {
  if (number == 0) return ContainerState::created;
  return number == 2 ? ContainerState::exited : ContainerState::running;
}

ContainerStatus decode_container(const Reply& status) {
  ContainerStatus out;
  const api::Value saved = saved_config(status, 13);
  out.id = status.text(1);
  out.sandbox_id = saved["sandboxID"].as_string();
  out.config = container_config(saved);
  out.state = container_state(status.number(3));
  out.created_at = status.time(4).value_or(WallTime());
  out.started_at = status.time(5);
  out.finished_at = status.time(6);
  out.exit_code = static_cast<int>(status.number(7));
  out.reason = status.text(10);
  out.message = status.text(11);
  out.log_path = status.text(15);
  out.user_known = status.has(18);
  const Reply user = status.message(18).message(1);
  out.user = static_cast<std::int64_t>(user.number(1));
  out.group = static_cast<std::int64_t>(user.number(2));
  std::uint64_t group = 0, shift = 0;
  for (const char byte : user.text(3)) {  // packed
    group |= std::uint64_t{byte & 0x7fU} << (shift % 64);
    shift += 7;
    if ((byte & 0x80) != 0) continue;
    out.groups.push_back(static_cast<std::int64_t>(std::exchange(group, 0)));
    shift = 0;
  }
  return out;
}

void decode_runtime_status(const Reply& response, RuntimeInfo& info) {
  info.message = "the container runtime reports no status";
  info.network_message = "the container runtime reports no network status";
  for (const Reply& condition : response.message(1).messages(1)) {
    const std::string type = condition.text(1);
    const std::string problem =
        condition.number(2) != 0 ? ""
                                 : info.name + " reports " + type + "=false: " + condition.text(4);
    if (type == "RuntimeReady") info.message = problem;
    if (type == "NetworkReady") info.network_message = problem;
  }
  info.ready = info.message.empty();
  info.handlers.clear();
  for (const Reply& handler : response.messages(3))
    info.handlers.push_back({handler.text(1), handler.message(2).number(1) != 0, false});
  info.supplemental_groups_policy = response.message(4).number(1) != 0;
}

Usage decode_usage(const Reply& stats, WallTime now) {
  const Reply cpu = stats.message(2), memory = stats.message(3);
  Usage out;
  out.at = cpu.time(1).value_or(now);
  out.cpu_nanoseconds = cpu.message(2).number(1);
  out.memory_working_set = memory.message(2).number(1);
  out.memory_usage = memory.message(4).number(1);
  out.memory_rss = memory.message(5).number(1);
  out.page_faults = memory.message(6).number(1);
  out.major_page_faults = memory.message(7).number(1);
  out.memory_swap = stats.message(5).message(3).number(1);
  return out;
}

}  // namespace skiff::runtime::remote
