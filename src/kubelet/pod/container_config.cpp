#include "pod/container_config.hpp"

#include "pod/admission.hpp"
#include "pod/hostname.hpp"
#include "pod/resources.hpp"
#include "skiff/runtime/image_user.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::size_t kMaxHostname = 64;  // the kernel's

// The container's own setting, else the pod's.
const Value& setting(const Value& pod, const Value& container, const char* name) {
  const Value& own = container["securityContext"][name];
  return own.is_null() ? pod["spec"]["securityContext"][name] : own;
}

Result<void> check_non_root(const runtime::SecurityContext& security, const std::string& image_user,
                            const std::string& who) {
  if (security.run_as_user) {
    if (*security.run_as_user != 0) return {};
    return invalid("container's runAsUser breaks non-root policy " + who);
  }
  const auto uid = runtime::image_uid(image_user);
  if (uid == 0) {
    return invalid("container has runAsNonRoot and image will run as root " + who);
  }
  if (!uid) {
    const std::string user = image_user.substr(0, image_user.find(':'));
    return invalid("container has runAsNonRoot and image has non-numeric user (" + user +
                   "), cannot verify user is non-root " + who);
  }
  return {};
}

Result<runtime::SecurityContext> security_context(const Value& pod, const Value& container,
                                                  const runtime::Image& image) {
  runtime::SecurityContext s;
  const Value& own = container["securityContext"];
  s.privileged = own["privileged"].as_bool();
  s.no_new_privileges = own["allowPrivilegeEscalation"].is_bool() &&
                        !own["allowPrivilegeEscalation"].as_bool() && !s.privileged;
  s.read_only_root = own["readOnlyRootFilesystem"].as_bool();
  for (const Value& c : own["capabilities"]["add"].items()) {
    s.add_capabilities.push_back(c.as_string());
  }
  for (const Value& c : own["capabilities"]["drop"].items()) {
    s.drop_capabilities.push_back(c.as_string());
  }
  const Value& user = setting(pod, container, "runAsUser");
  if (user.is_int()) s.run_as_user = user.as_int();
  const Value& group = setting(pod, container, "runAsGroup");
  if (group.is_int()) s.run_as_group = group.as_int();
  const Value& of_pod = pod["spec"]["securityContext"];
  for (const Value& g : of_pod["supplementalGroups"].items()) {
    s.supplemental_groups.push_back(g.as_int());
  }
  if (of_pod["fsGroup"].is_int()) s.supplemental_groups.push_back(of_pod["fsGroup"].as_int());
  s.strict_supplemental_groups = of_pod["supplementalGroupsPolicy"].as_string() == "Strict";
  const Value& seccomp = setting(pod, container, "seccompProfile");
  if (seccomp["type"].as_string() == "Unconfined")
    s.seccomp.type = runtime::SeccompType::unconfined;
  if (seccomp["type"].as_string() == "Localhost") {
    s.seccomp = {runtime::SeccompType::localhost, seccomp["localhostProfile"].as_string()};
  }
  s.apparmor = apparmor_of(pod, container);
  for (const auto& [part, value] : setting(pod, container, "seLinuxOptions").members()) {
    if (!s.privileged) s.selinux[part] = value.as_string();
  }
  if (own["procMount"].as_string() == "Unmasked") {
    s.masked_paths.emplace();
    s.readonly_paths.emplace();
  }
  if (setting(pod, container, "runAsNonRoot").as_bool()) {
    const std::string who =
        "(pod: \"" + pod_label(pod) + "\", container: " + container["name"].as_string() + ")";
    SKIFF_CHECK(check_non_root(s, image.config.user, who));
  }
  return s;
}

}  // namespace

std::string log_directory_name(const Value& pod) {
  const Value& m = pod["metadata"];
  return m["namespace"].as_string() + "_" + m["name"].as_string() + "_" + m["uid"].as_string();
}

Result<runtime::SandboxConfig> sandbox_config(const Value& pod, const Options& options,
                                              std::uint32_t attempt) {
  const Value& spec = pod["spec"];
  const Value& m = pod["metadata"];
  runtime::SandboxConfig c;
  c.name = m["name"].as_string();
  c.name_space = m["namespace"].as_string();
  c.uid = m["uid"].as_string();
  c.attempt = attempt;
  for (const auto& [k, v] : m["labels"].members()) c.labels[std::string(k)] = v.as_string();
  for (const auto& [k, v] : m["annotations"].members())
    c.annotations[std::string(k)] = v.as_string();
  c.host_network = spec["hostNetwork"].as_bool();
  c.host_pid = spec["hostPID"].as_bool();
  c.host_ipc = spec["hostIPC"].as_bool();
  c.share_process_namespace = spec["shareProcessNamespace"].as_bool();
  if (!c.host_network) {
    const HostName name = host_name_of(pod, options.cluster_domain);
    c.hostname = spec["setHostnameAsFQDN"].as_bool() ? name.full() : name.host;
    if (c.hostname.size() > kMaxHostname) {
      return invalid("failed to construct FQDN from pod hostname and cluster domain, FQDN " +
                     c.hostname + " is too long (" + std::to_string(kMaxHostname) +
                     " characters is the max, " + std::to_string(c.hostname.size()) +
                     " characters requested)");
    }
  }
  c.user_namespace = !spec["hostUsers"].as_bool(true);
  c.log_directory = options.log_dir + "/" + log_directory_name(pod);
  c.qos_class = qos_class_of(pod);
  c.resources = pod_resources(pod);
  if (options.pod_pids_limit > 0) c.resources.pids_limit = options.pod_pids_limit;
  for (const Value& s : spec["securityContext"]["sysctls"].items()) {
    c.sysctls[sysctl_name(s["name"].as_string())] = s["value"].as_string();
  }
  return c;
}

Result<runtime::ContainerConfig> container_config(const Value& pod, const Value& container,
                                                  const runtime::Image& image,
                                                  const Environment& environment) {
  runtime::ContainerConfig c;
  c.name = container["name"].as_string();
  c.image = container["image"].as_string();
  c.image_id = image.id;
  c.image_config = image.config;
  c.rootfs.lower_dirs = image.layers;
  Budget expanded(kMaxExpandedBytes);
  for (const Value& part : container["command"].items()) {
    SKIFF_TRY(c.command.emplace_back(), expand(part.as_string(), environment, expanded));
  }
  for (const Value& part : container["args"].items()) {
    SKIFF_TRY(c.args.emplace_back(), expand(part.as_string(), environment, expanded));
  }
  c.working_dir = container["workingDir"].as_string();
  c.env.assign(environment.begin(), environment.end());
  c.stdin_open = container["stdin"].as_bool();
  c.stdin_once = container["stdinOnce"].as_bool();
  c.tty = container["tty"].as_bool();
  c.stop_signal = container["lifecycle"]["stopSignal"].as_string();
  c.resources = container_resources(pod, container);
  SKIFF_TRY(c.security, security_context(pod, container, image));
  return c;
}

}  // namespace skiff::kubelet
