// Validates regular, init, sidecar and ephemeral containers.
#include <set>

#include "schema/disabled_fields.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/by_name.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

struct ContainerContext {
  corev1::PodSpec pod;
  const ByName<corev1::Volume>& volumes;
  bool ephemeral = false;
};

bool uses_host_users(corev1::PodSpec pod) { return !pod.has_host_users() || pod.host_users(); }

void validate_ports(FieldErrors& errors, const Path& path, corev1::Container container) {
  std::set<std::string_view> names;
  for (const auto& [here, port] : elements(path, "ports", container.ports())) {
    if (const auto& name = port.name(); !name.empty()) {
      check_text(errors, child(here, "name"), name, port_name_errors);
      if (!names.insert(name).second) errors.duplicate(child(here, "name"), name);
    }
    if (port.container_port() == 0)
      errors.required(child(here, "containerPort"));
    else
      check_port_number(errors, child(here, "containerPort"), port.container_port());
    if (port.host_port() != 0) check_port_number(errors, child(here, "hostPort"), port.host_port());
  }
}

void validate_mount(FieldErrors& errors, const Path& path, corev1::VolumeMount mount,
                    corev1::Container container, const ContainerContext& context) {
  using Propagation = corev1::MountPropagationMode;
  if (!mount.name().empty() && !context.volumes[mount.name()].is_set())
    errors.not_found(child(path, "name"), mount.name());
  if (context.ephemeral && !mount.sub_path().empty())
    errors.forbidden(child(path, "subPath"), "cannot be set for an Ephemeral Container");
  if (context.ephemeral && !mount.sub_path_expr().empty())
    errors.forbidden(child(path, "subPathExpr"), "cannot be set for an Ephemeral Container");
  constexpr Releases kMountsOnlyWholeImages = Releases::until(32);
  if (kMountsOnlyWholeImages.in_effect() && context.volumes[mount.name()].has_image()) {
    for (const auto& [field, sub_path] : {std::pair("subPath", mount.sub_path().view()),
                                          std::pair("subPathExpr", mount.sub_path_expr().view())})
      if (!sub_path.empty())
        errors.invalid(child(path, field), sub_path, "not allowed in image volume sources");
  }
  check_relative_path(errors, child(path, "subPath"), mount.sub_path());
  if (!mount.sub_path_expr().empty()) {
    if (!mount.sub_path().empty())
      errors.invalid(child(path, "subPathExpr"), mount.sub_path_expr(),
                     "subPathExpr and subPath are mutually exclusive");
    check_relative_path(errors, child(path, "subPathExpr"), mount.sub_path_expr());
  }
  const Propagation propagation = mount.mount_propagation();
  const bool recursive = !mount.recursive_read_only().empty() &&
                         mount.recursive_read_only() != corev1::RecursiveReadOnlyMode::kDisabled;
  if (recursive && !mount.read_only())
    errors.forbidden(child(path, "recursiveReadOnly"),
                     "may only be specified when readOnly is true");
  if (recursive && !propagation.empty() && propagation != Propagation::kNone)
    errors.forbidden(child(path, "recursiveReadOnly"),
                     "may only be specified when mountPropagation is None or not specified");
  if (propagation == Propagation::kBidirectional && !container.security_context().privileged())
    errors.forbidden(child(path, "mountPropagation"),
                     "Bidirectional mount propagation is available only to privileged containers");
}

void validate_mounts(FieldErrors& errors, const Path& path, corev1::Container container,
                     const ContainerContext& context) {
  std::set<std::string_view> device_names, device_paths;
  for (const corev1::VolumeDevice device : container.volume_devices()) {
    device_names.insert(device.name());
    device_paths.insert(device.device_path());
  }
  std::set<std::string_view> mount_paths;
  for (const auto& [here, mount] : elements(path, "volumeMounts", container.volume_mounts())) {
    const auto& mount_path = mount.mount_path();
    if (!mount_path.empty() && !mount_paths.insert(mount_path).second)
      errors.invalid(child(here, "mountPath"), mount_path, "must be unique");
    if (!mount.name().empty() && device_names.contains(mount.name()))
      errors.invalid(child(here, "name"), mount.name(), "must not already exist in volumeDevices");
    if (device_paths.contains(mount_path))
      errors.invalid(child(here, "mountPath"), mount_path,
                     "must not already exist as a path in volumeDevices");
    validate_mount(errors, here, mount, container, context);
  }
}

void validate_volume_devices(FieldErrors& errors, const Path& path, corev1::Container container,
                             const ContainerContext& context) {
  const auto devices = container.volume_devices();
  if (devices.empty()) return;
  const Path list = child(path, "volumeDevices");
  check_unique(errors, list, devices, "name", &corev1::VolumeDevice::name);
  check_unique(errors, list, devices, "devicePath", &corev1::VolumeDevice::device_path);
  constexpr Releases kDevicesNeedHostUsers = Releases::since(34);
  if (!uses_host_users(context.pod) && kDevicesNeedHostUsers.in_effect())
    errors.forbidden(list, "when `hostUsers` is false");
  for (const auto& [here, device] : elements(list, devices)) {
    check_no_backsteps(errors, child(here, "devicePath"), device.device_path());
    const corev1::Volume volume = context.volumes[device.name()];
    if (device.name().empty()) continue;
    if (!volume.is_set())
      errors.not_found(child(here, "name"), device.name());
    else if (!volume.has_persistent_volume_claim() && !volume.has_ephemeral())
      errors.invalid(child(here, "name"), device.name(),
                     "can only use volume source type of PersistentVolumeClaim or Ephemeral for "
                     "block mode");
  }
}

void validate_http_get(FieldErrors& errors, const Path& path, corev1::HTTPGetAction action) {
  check_port_number_or_name(errors, child(path, "port"), action.port());
  for (const auto& [here, header] : elements(path, "httpHeaders", action.http_headers()))
    check_optional_text(errors, child(here, "name"), header.name(), http_header_errors);
}

// `handler` is a Probe or a LifecycleHandler, which must have exactly one action.
template <class Handler>
void validate_handler(FieldErrors& errors, const Path& path, Handler handler) {
  std::size_t count = 0;
  // Returns true for the first handler, and reports each further one.
  const auto count_handler = [&](std::string_view field) {
    if (++count > 1)
      errors.forbidden(child(path, field), "may not specify more than 1 handler type");
    return count == 1;
  };
  if (handler.has_exec() && count_handler("exec") && handler.exec().command().empty())
    errors.required(child(path, "exec.command"));
  if (handler.has_http_get() && count_handler("httpGet"))
    validate_http_get(errors, child(path, "httpGet"), handler.http_get());
  if (handler.has_tcp_socket() && count_handler("tcpSocket"))
    check_port_number_or_name(errors, child(path, "tcpSocket.port"), handler.tcp_socket().port());
  if constexpr (std::same_as<Handler, corev1::Probe>) {
    if (handler.has_grpc() && count_handler("grpc"))
      check_port_number(errors, child(path, "grpc.port"), handler.grpc().port());
  } else {
    if (handler.has_sleep()) count_handler("sleep");
  }
  if (count == 0) errors.required(path, "must specify a handler type");
}

void validate_readiness_probe(FieldErrors& errors, const Path& path, corev1::Probe probe) {
  validate_handler(errors, path, probe);
  if (probe.has_termination_grace_period_seconds())
    errors.invalid(child(path, "terminationGracePeriodSeconds"),
                   probe.termination_grace_period_seconds(), "must not be set for readinessProbes");
}

// A liveness or startup probe.
void validate_probe(FieldErrors& errors, const Path& path, corev1::Probe probe) {
  validate_handler(errors, path, probe);
  if (probe.has_termination_grace_period_seconds() && probe.termination_grace_period_seconds() <= 0)
    errors.invalid(child(path, "terminationGracePeriodSeconds"),
                   probe.termination_grace_period_seconds(), "must be greater than 0");
  if (probe.success_threshold() != 0 && probe.success_threshold() != 1)
    errors.invalid(child(path, "successThreshold"), probe.success_threshold(), "must be 1");
}

void validate_probes_and_hooks(FieldErrors& errors, const Path& path, corev1::Container container) {
  const corev1::Lifecycle lifecycle = container.lifecycle();
  if (lifecycle.has_post_start())
    validate_handler(errors, child(path, "lifecycle.postStart"), lifecycle.post_start());
  if (lifecycle.has_pre_stop())
    validate_handler(errors, child(path, "lifecycle.preStop"), lifecycle.pre_stop());
  if (container.has_liveness_probe())
    validate_probe(errors, child(path, "livenessProbe"), container.liveness_probe());
  if (container.has_readiness_probe())
    validate_readiness_probe(errors, child(path, "readinessProbe"), container.readiness_probe());
  if (container.has_startup_probe())
    validate_probe(errors, child(path, "startupProbe"), container.startup_probe());
}

void validate_security(FieldErrors& errors, const Path& path, corev1::SecurityContext context) {
  if (!context.has_allow_privilege_escalation() || context.allow_privilege_escalation()) return;
  if (context.privileged())
    errors.invalid(path, context.json(),
                   "cannot set `allowPrivilegeEscalation` to false and `privileged` to true");
  for (const auto& capability : context.capabilities().add())
    if (capability == "CAP_SYS_ADMIN")
      errors.invalid(path, context.json(),
                     "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` "
                     "CAP_SYS_ADMIN");
}

// Validates container fields that depend on pod-level fields.
void validate_against_pod(FieldErrors& errors, const Path& path, corev1::Container container,
                          const ContainerContext& context) {
  const corev1::PodSpec pod = context.pod;
  if (container.security_context().proc_mount() == corev1::ProcMountType::kUnmasked &&
      uses_host_users(pod))
    errors.invalid(child(path, "securityContext.procMount"), "Unmasked",
                   "`hostUsers` must be false to use `Unmasked`");
  const std::int64_t grace = pod.termination_grace_period_seconds();
  const auto check_sleep = [&](std::string_view field, corev1::SleepAction sleep) {
    if (!sleep.is_set()) return;
    const bool allows_zero = feature_enabled("PodLifecycleSleepActionAllowZero");
    if (sleep.seconds() < (allows_zero ? 0 : 1) || sleep.seconds() > grace)
      errors.invalid(child(path, field), sleep.seconds(),
                     fmt::format("must be {} and less than terminationGracePeriodSeconds ({})",
                                 allows_zero ? "non-negative" : "greater than 0", grace));
  };
  check_sleep("lifecycle.postStart.sleep", container.lifecycle().post_start().sleep());
  check_sleep("lifecycle.preStop.sleep", container.lifecycle().pre_stop().sleep());
  const auto env = container.env();
  for (std::size_t i = 0; i < env.size(); ++i) {
    if (!env[i].value_from().has_file_key_ref()) continue;
    const auto& name = env[i].value_from().file_key_ref().volume_name();
    const Path here = at(child(path, "env"), i) + ".valueFrom.fileKeyRef.volumeName";
    const corev1::Volume volume = context.volumes[name];
    if (!volume.is_set())
      errors.not_found(here, name);
    else if (!volume.has_empty_dir())
      errors.invalid(here, name, "referenced volume must be of type emptyDir");
  }
}

void validate_resize_policy(FieldErrors& errors, const Path& path, corev1::Container container,
                            corev1::PodSpec pod) {
  if (container.resize_policy().empty()) return;
  const Path here = child(path, "resizePolicy");
  check_unique(errors, here, container.resize_policy(), "resourceName",
               &corev1::ContainerResizePolicy::resource_name);
  for (const corev1::ContainerResizePolicy policy : container.resize_policy()) {
    check_one_of(errors, here, policy.resource_name(), {"cpu", "memory"});
    if (pod.restart_policy() == corev1::RestartPolicy::kNever &&
        policy.restart_policy() != corev1::ResourceResizeRestartPolicy::kNotRequired)
      errors.invalid(here, policy.restart_policy().str(),
                     "must be 'NotRequired' when pod `restartPolicy` is 'Never'");
  }
}

void validate_restart_rules(FieldErrors& errors, const Path& path, corev1::Container container) {
  constexpr std::size_t kMaxRules = 20, kMaxExitCodes = 255;
  const auto rules = container.restart_policy_rules();
  if (rules.empty()) return;
  if (!container.has_restart_policy())
    errors.required(child(path, "restartPolicy"),
                    "must specify restartPolicy when restart rules are used");
  const Path here = child(path, "restartPolicyRules");
  check_max_items(errors, here, rules, kMaxRules);
  for (std::size_t i = 0; i < rules.size(); ++i)
    check_max_items(errors, child(at(here, i), "exitCodes.values"), rules[i].exit_codes().values(),
                    kMaxExitCodes);
  if (feature_enabled("RestartAllContainersOnContainerExits")) return;
  for (const auto& [rule_path, rule] : elements(here, rules)) {
    if (rule.action() == corev1::ContainerRestartRuleAction::kRestartAllContainers)
      errors.not_supported(child(rule_path, "action"), rule.action().str(), {"Restart"});
  }
}

// `names` are those of the pod's containers that have been validated so far.
void validate_common(FieldErrors& errors, const Path& path, corev1::Container container,
                     const ContainerContext& context, std::set<std::string_view>& names) {
  if (container.image().empty()) errors.required(child(path, "image"));
  validate_ports(errors, path, container);
  validate_env(errors, path, container);
  validate_against_pod(errors, path, container, context);
  validate_mounts(errors, path, container, context);
  validate_volume_devices(errors, path, container, context);
  validate_resources(errors, child(path, "resources"), container.resources());
  validate_security(errors, child(path, "securityContext"), container.security_context());
  validate_resize_policy(errors, path, container, context.pod);
  validate_restart_rules(errors, path, container);
  if (!container.name().empty() && !names.insert(container.name()).second)
    errors.duplicate(child(path, "name"), container.name());
}

// Init containers are checked one by one, because they do not run at the same time.
void validate_host_ports(FieldErrors& errors, Elements<corev1::Container> containers,
                         bool concurrent) {
  std::set<std::string> used;
  for (const auto& [path, container] : containers) {
    if (!concurrent) used.clear();
    for (const auto& [here, port] : elements(path, "ports", container.ports())) {
      if (port.host_port() == 0) continue;
      const std::string binding =
          fmt::format("{}/{}/{}", port.protocol().str(), port.host_ip(), port.host_port());
      if (!used.insert(binding).second) errors.duplicate(child(here, "hostPort"), binding);
    }
  }
}

// The additional rules for an init container that is not a sidecar.
void validate_init_container(FieldErrors& errors, const Path& path, corev1::Container container) {
  constexpr const char* kSidecarsOnly =
      "may not be set for init containers without restartPolicy=Always";
  constexpr Releases kOnlySidecarsRestart = Releases::since(36);
  for (const corev1::ContainerResizePolicy policy : container.resize_policy())
    if (policy.restart_policy() == corev1::ResourceResizeRestartPolicy::kRestartContainer &&
        kOnlySidecarsRestart.in_effect())
      errors.invalid(child(path, "resizePolicy"), policy.restart_policy().str(), kSidecarsOnly);
  if (container.has_restart_policy() && !kDropsRestartPolicies.in_effect())
    errors.not_supported(child(path, "restartPolicy"), container.restart_policy().str(),
                         {"Always"});
  forbid_fields(errors, path, kSidecarsOnly,
                {{"lifecycle", container.has_lifecycle()},
                 {"livenessProbe", container.has_liveness_probe()},
                 {"readinessProbe", container.has_readiness_probe()},
                 {"startupProbe", container.has_startup_probe()}});
}

// The additional rules for an ephemeral container.
void validate_ephemeral_container(FieldErrors& errors, const Path& path,
                                  corev1::EphemeralContainer container,
                                  const std::set<std::string_view>& targets) {
  const auto& target = container.target_container_name();
  if (!target.empty() && !targets.contains(target))
    errors.not_found(child(path, "targetContainerName"), target);
  forbid_fields(errors, path, "cannot be set for an Ephemeral Container",
                {{"ports", !container.ports().empty()},
                 {"livenessProbe", container.has_liveness_probe()},
                 {"readinessProbe", container.has_readiness_probe()},
                 {"startupProbe", container.has_startup_probe()},
                 {"lifecycle", container.has_lifecycle()},
                 {"resources", !container.resources().json().empty()},
                 {"resizePolicy", !container.resize_policy().empty()},
                 {"restartPolicy", container.has_restart_policy()},
                 {"restartPolicyRules", !container.restart_policy_rules().empty()}});
}

}  // namespace

void validate_containers(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  if (spec.containers().empty()) errors.required(child(path, "containers"));
  const auto containers = elements(path, "containers", spec.containers());
  const auto init_containers = elements(path, "initContainers", spec.init_containers());
  const ByName volumes(spec.volumes());
  std::set<std::string_view> names;
  for (const auto& [here, container] : containers) {
    validate_common(errors, here, container, {spec, volumes}, names);
    validate_probes_and_hooks(errors, here, container);
    if (container.has_restart_policy() && !kDropsRestartPolicies.in_effect())
      errors.forbidden(child(here, "restartPolicy"), "may not be set for non-init containers");
  }
  validate_host_ports(errors, containers, true);
  validate_host_ports(errors, init_containers, false);
  for (const auto& [here, container] : init_containers) {
    validate_common(errors, here, container, {spec, volumes}, names);
    if (is_sidecar(container))
      validate_probes_and_hooks(errors, here, container);
    else
      validate_init_container(errors, here, container);
  }
  if (spec.ephemeral_containers().empty()) return;
  const std::set<std::string_view> targets = names;
  for (const auto& [here, container] :
       elements(path, "ephemeralContainers", spec.ephemeral_containers())) {
    validate_common(errors, here, corev1::Container(container.json()), {spec, volumes, true},
                    names);
    validate_ephemeral_container(errors, here, container, targets);
  }
}

}  // namespace skiff::api
