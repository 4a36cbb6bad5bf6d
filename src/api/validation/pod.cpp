// Validates pods, pod templates and Bindings.
#include <algorithm>
#include <set>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/by_name.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/changed_fields.hpp"
#include "validation/devices.hpp"
#include "validation/pod_annotations.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kMaxNameservers = 3;
constexpr std::size_t kMaxSearches = 32;
constexpr std::size_t kMaxSearchBytes = 2048;
constexpr std::size_t kMaxHostnameOverride = 64;

constexpr std::string_view kImmutableSpecMessage =
    "pod updates may not change fields other than `spec.containers[*].image`,"
    "`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only "
    "additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set "
    "to 1 if it was previously negative)";

// It is written into resolv.conf. A closing dot is allowed, and with the gate also underscores and
// a lone dot (KEP-4427).
ErrorMessages search_path_errors(std::string_view search) {
  std::string name(search.ends_with('.') ? search.substr(0, search.size() - 1) : search);
  if (feature_enabled("RelaxedDNSSearchValidation")) {
    if (search == ".") return {};
    // No label may end with an underscore.
    for (std::size_t i = 0; i + 1 < name.size(); ++i)
      if (name[i] == '_' && name[i + 1] != '.') name[i] = 'a';
  }
  return dns1123_subdomain_errors(name);
}

void validate_dns(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  const corev1::PodDNSConfig config = spec.dns_config();
  const Path here = child(path, "dnsConfig");
  if (spec.dns_policy() == corev1::DNSPolicy::kNone) {
    if (!config.is_set())
      return errors.required(here, "must provide `dnsConfig` when `dnsPolicy` is None");
    if (config.nameservers().empty())
      return errors.required(child(here, "nameservers"),
                             "must provide at least one DNS nameserver when `dnsPolicy` is None");
  }
  if (config.nameservers().size() > kMaxNameservers)
    errors.invalid(child(here, "nameservers"), config.nameservers().json(),
                   "must not have more than 3 nameservers");
  for (const auto& [ip_path, ip] : elements(here, "nameservers", config.nameservers()))
    check_text(errors, ip_path, ip, ip_errors);
  if (config.searches().size() > kMaxSearches)
    errors.invalid(child(here, "searches"), config.searches().json(),
                   "must not have more than 32 search paths");
  std::size_t length = 0;  // with a space after each
  for (const auto& [search_path, search] : elements(here, "searches", config.searches())) {
    length += search.size() + 1;
    check_text(errors, search_path, search, search_path_errors);
  }
  if (length > kMaxSearchBytes + 1) errors.too_long(child(here, "searches"), kMaxSearchBytes);
  for (std::size_t i = 0; i < config.options().size(); ++i)
    if (config.options()[i].name().empty())
      errors.required(at(child(here, "options"), i), "must not be empty");
}

void validate_host_aliases(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  for (const auto& [here, alias] : elements(path, "hostAliases", spec.host_aliases())) {
    check_optional_text(errors, child(here, "ip"), alias.ip(), ip_errors);
    for (const auto& [name_path, name] : elements(here, "hostnames", alias.hostnames()))
      check_text(errors, name_path, name, dns1123_subdomain_errors);
  }
}

void validate_scheduling_gates(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  std::set<std::string_view> seen;
  for (const auto& [here, gate] : elements(path, "schedulingGates", spec.scheduling_gates())) {
    check_text(errors, here, gate.name(), label_key_errors);
    if (!seen.insert(gate.name()).second) errors.duplicate(here, gate.name());
  }
}

// With hostNetwork, a container port is a host port. A template may leave hostPort to defaulting.
void validate_host_network(FieldErrors& errors, const Path& path, corev1::PodSpec spec,
                           bool is_template) {
  if (!spec.host_network()) return;
  for (const auto& [container_path, container] : elements(path, "containers", spec.containers())) {
    for (const auto& [here, port] : elements(container_path, "ports", container.ports()))
      if ((!is_template || port.host_port() != 0) && port.host_port() != port.container_port())
        errors.invalid(child(here, "hostPort"), port.host_port(),
                       "must match `containerPort` when `hostNetwork` is true");
  }
}

void validate_host_users(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  if (!spec.has_host_users() || spec.host_users()) return;
  forbid_fields(errors, path, "when `hostUsers` is false",
                {{"hostNetwork", spec.host_network()},
                 {"hostPID", spec.host_pid()},
                 {"hostIPC", spec.host_ipc()}});
}

// Segments of lower case letters, digits, '-' and '_', joined by dots or slashes (sysctl.d(5)).
bool is_sysctl_name(std::string_view text) {
  constexpr std::size_t kMaxLength = 253;
  const auto is_alphanumeric = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
  };
  bool at_segment_start = true;  // a segment starts and ends with a letter or digit
  char last = '.';
  for (const char c : text) {
    const bool is_separator = c == '.' || c == '/';
    if (is_separator && (at_segment_start || !is_alphanumeric(last))) return false;
    if (!is_separator && !is_alphanumeric(c) && (at_segment_start || (c != '-' && c != '_')))
      return false;
    at_segment_start = is_separator;
    last = c;
  }
  return text.size() <= kMaxLength && is_alphanumeric(last);
}

// A pod may not change the kernel parameters of a namespace that it shares with the host.
void validate_shared_sysctl(FieldErrors& errors, const Path& path, std::string name,
                            corev1::PodSpec spec) {
  std::ranges::replace(name, '/', '.');
  if (spec.host_network() && name.starts_with("net."))
    errors.invalid(path, name, "may not be specified when 'hostNetwork' is true");
  const bool ipc = name.starts_with("kernel.shm") || name.starts_with("kernel.msg") ||
                   name == "kernel.sem" || name.starts_with("fs.mqueue.");
  if (spec.host_ipc() && ipc)
    errors.invalid(path, name, "may not be specified when 'hostIPC' is true");
}

void validate_pod_security_context(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  const corev1::PodSecurityContext context = spec.security_context();
  const Path here = child(path, "securityContext");
  if (spec.share_process_namespace() && spec.host_pid())
    errors.invalid(child(path, "shareProcessNamespace"), true,
                   "ShareProcessNamespace and HostPID cannot both be enabled");
  if (context.se_linux_change_policy() == corev1::PodSELinuxChangePolicy::kMountOption &&
      !feature_enabled("SELinuxMount"))
    errors.not_supported(child(here, "seLinuxChangePolicy"), "MountOption", {"Recursive"});
  std::set<std::string_view> names;
  for (const auto& [sysctl_path, sysctl] : elements(here, "sysctls", context.sysctls())) {
    const Path name_path = child(sysctl_path, "name");
    const auto& name = sysctl.name();
    if (!name.empty() && !names.insert(name).second) errors.duplicate(name_path, name);
    validate_shared_sysctl(errors, name_path, name, spec);
    if (!name.empty() && !is_sysctl_name(name))
      errors.invalid(name_path, name,
                     "must have at most 253 characters and match regex "
                     "^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$");
  }
}

// The scheduler and quotas use the pod-level resources, so the containers must fit within them.
void validate_pod_resources(FieldErrors& errors, const Path& path, corev1::PodSpec spec) {
  const corev1::ResourceRequirements resources = spec.resources();
  validate_resources(errors, path, resources);
  if (resources.claims().is_set())
    errors.forbidden(child(path, "claims"), "may only be set for containers");
  for (const auto& [field, list] :
       {std::pair("limits", resources.limits()), std::pair("requests", resources.requests())}) {
    for (const auto [name, amount] : list)
      if (name != "cpu" && name != "memory" && !name.starts_with("hugepages-"))
        errors.not_supported(key(child(path, field), name), name, {"cpu", "hugepages-", "memory"});
  }
  ResourceList aggregate = container_requests(spec.json());
  for (const auto& [name, requested] : amounts_of(resources.requests().json())) {
    if (requested < aggregate[name]) {
      errors.invalid(child(path, "requests[" + name + "]"), resources.requests()[name],
                     "must be greater than or equal to aggregate container requests of " +
                         aggregate[name].to_string());
    }
  }
  const ResourceList limits = amounts_of(resources.limits().json());
  for (std::size_t i = 0; i < spec.containers().size(); ++i) {
    for (const auto& [name, limit] : amounts_of(spec.containers()[i].resources().limits().json())) {
      const auto maximum = limits.find(name);
      if (maximum == limits.end() || !(maximum->second < limit)) continue;
      errors.invalid(child(path, fmt::format("containers[{}][{}].limits", i, name)),
                     limit.to_string(),
                     "must be less than or equal to pod limits of " + maximum->second.to_string());
    }
  }
}

void validate_pod_spec(FieldErrors& errors, const Path& path, corev1::PodSpec spec,
                       bool is_template) {
  if (spec.has_hostname_override() && (spec.set_hostname_as_fqdn() || spec.host_network()))
    errors.forbidden(child(path, "hostnameOverride"),
                     "may not be specified together with setHostnameAsFQDN or hostNetwork");
  if (spec.hostname_override().size() > kMaxHostnameOverride)
    errors.too_long(child(path, "hostnameOverride"), kMaxHostnameOverride);
  if (!spec.overhead().empty()) validate_overhead(errors, child(path, "overhead"), spec.overhead());
  validate_pod_os(errors, path, spec);
  validate_volumes(errors, child(path, "volumes"), spec.volumes());
  validate_containers(errors, path, spec);
  validate_labels(errors, child(path, "nodeSelector"), spec.node_selector());
  devices::validate_pod_claims(errors, path, spec);
  validate_host_network(errors, path, spec, is_template);
  validate_host_users(errors, path, spec);
  validate_pod_security_context(errors, path, spec);
  validate_affinity(errors, child(path, "affinity"), spec.affinity());
  validate_dns(errors, path, spec);
  validate_scheduling_gates(errors, path, spec);
  validate_topology_spread(errors, child(path, "topologySpreadConstraints"),
                           spec.topology_spread_constraints());
  validate_tolerations(errors, child(path, "tolerations"), spec.tolerations());
  validate_host_aliases(errors, path, spec);
  if (spec.has_resources()) validate_pod_resources(errors, child(path, "resources"), spec);
}

// --- updates ---

bool only_adds_tolerations(ListView<corev1::Toleration> now, ListView<corev1::Toleration> before) {
  if (now == before) return true;
  const auto identity = [](corev1::Toleration t) {
    return std::array<std::string_view, 4>{t.key(), t.operator_().str(), t.value(),
                                           t.effect().str()};
  };
  std::set<std::array<std::string_view, 4>> kept;
  for (const corev1::Toleration toleration : now) kept.insert(identity(toleration));
  return std::ranges::all_of(before,
                             [&](corev1::Toleration old) { return kept.contains(identity(old)); });
}

void check_deadline(FieldErrors& errors, corev1::PodSpec now, corev1::PodSpec before) {
  if (!before.has_active_deadline_seconds()) return;
  const Path path = "spec.activeDeadlineSeconds";
  if (!now.has_active_deadline_seconds())
    return errors.invalid(path, Value(), "must not update from a positive integer to nil value");
  if (now.active_deadline_seconds() > before.active_deadline_seconds())
    errors.invalid(path, now.active_deadline_seconds(),
                   "must be less than or equal to previous value");
}

void restore_images(ListEditor<corev1::Container> containers, ListView<corev1::Container> before) {
  std::size_t index = 0;
  for (const Editor<corev1::Container> container : containers.items())
    container.set_image(omit_empty<std::string_view>(before[index++].image()));
}

// Reports each added scheduling gate, and returns whether there were none.
bool check_no_new_gates(FieldErrors& errors, corev1::PodSpec now, corev1::PodSpec before) {
  std::set<std::string_view> old_gates;
  for (const corev1::PodSchedulingGate gate : before.scheduling_gates())
    old_gates.insert(gate.name());
  bool ok = true;
  for (const corev1::PodSchedulingGate gate : now.scheduling_gates()) {
    if (old_gates.contains(gate.name())) continue;
    errors.forbidden(
        "spec.schedulingGates",
        "only deletion is allowed, but found new scheduling gate '" + gate.name() + "'");
    ok = false;
  }
  return ok;
}

// The node selector and node affinity of a pod with scheduling gates may be tightened (KEP-3838).
void restore_gated_changes(Editor<corev1::PodSpec> restored, corev1::PodSpec now,
                           corev1::PodSpec before) {
  if (before.scheduling_gates().empty()) return;
  bool keeps_labels = true;
  for (const auto [label, value] : before.node_selector())
    keeps_labels =
        keeps_labels && now.node_selector().contains(label) && now.node_selector()[label] == value;
  if (keeps_labels) restored.set_node_selector(if_set(before.node_selector()));
  const auto terms = [](corev1::Affinity of) {
    return of.node_affinity()
        .required_during_scheduling_ignored_during_execution()
        .node_selector_terms();
  };
  const auto is_prefix = [](auto old, auto list) {
    return std::ranges::mismatch(old, list).in1 == old.end();
  };
  const auto only_adds = [&](corev1::NodeSelectorTerm old, corev1::NodeSelectorTerm term) {
    // An empty term matches no node, so any addition would widen it.
    if (old.match_expressions().empty() && old.match_fields().empty())
      return term.match_expressions().empty() && term.match_fields().empty();
    return is_prefix(old.match_expressions(), term.match_expressions()) &&
           is_prefix(old.match_fields(), term.match_fields());
  };
  const corev1::Affinity affinity = now.affinity(), old = before.affinity();
  const bool stricter =
      terms(old).empty() || std::ranges::equal(terms(old), terms(affinity), only_adds);
  if (stricter && affinity.pod_affinity() == old.pod_affinity() &&
      affinity.pod_anti_affinity() == old.pod_anti_affinity())
    restored.set_affinity(if_set(old));
}

void check_pod_update(FieldErrors& errors, corev1::PodSpec now, corev1::PodSpec before) {
  constexpr const char* kFixedCount = "pod updates may not add or remove containers";
  if (now.containers().size() != before.containers().size())
    return errors.forbidden("spec.containers", kFixedCount);
  if (now.init_containers().size() != before.init_containers().size())
    return errors.forbidden("spec.initContainers", kFixedCount);
  check_deadline(errors, now, before);
  const bool gates_ok = check_no_new_gates(errors, now, before);
  if (!only_adds_tolerations(now.tolerations(), before.tolerations()))
    errors.forbidden("spec.tolerations",
                     "existing toleration can not be modified except its tolerationSeconds");
  // Reset the mutable fields; the result must equal the old spec.
  Document restored(now);
  const Editor<corev1::PodSpec> spec = restored.edit();
  restore_images(spec.containers(), before.containers());
  restore_images(spec.init_containers(), before.init_containers());
  spec.set_active_deadline_seconds(
      if_set(before.has_active_deadline_seconds(), before.active_deadline_seconds()));
  spec.set_tolerations(if_set(before.tolerations()));
  if (gates_ok) spec.set_scheduling_gates(if_set(before.scheduling_gates()));
  restore_gated_changes(spec, now, before);
  if (before.termination_grace_period_seconds() < 0 && now.termination_grace_period_seconds() == 1)
    spec.set_termination_grace_period_seconds(before.termination_grace_period_seconds());
  if (*restored != before)
    errors.forbidden("spec", std::string(kImmutableSpecMessage) +
                                 changed_fields("spec", restored.json(), before.json()));
}

void check_ephemeral_update(FieldErrors& errors, corev1::PodSpec now, corev1::PodSpec before) {
  const Path path = "spec.ephemeralContainers";
  const ByName containers(now.ephemeral_containers());
  for (const corev1::EphemeralContainer old : before.ephemeral_containers()) {
    const corev1::EphemeralContainer kept = containers[old.name()];
    if (!kept.is_set())
      errors.forbidden(path,
                       "existing ephemeral containers \"" + old.name() + "\" may not be removed\n");
    else if (kept != old)
      errors.forbidden(path,
                       "existing ephemeral containers \"" + old.name() + "\" may not be changed\n");
  }
}

// A resize may neither add, remove, rename nor reorder containers.
bool check_same_containers(FieldErrors& errors, const std::string& field,
                           ListView<corev1::Container> now, ListView<corev1::Container> before) {
  const Path path = child("spec", field);
  if (now.size() != before.size()) {
    errors.forbidden(path, field + " may not be added or removed on resize");
    return false;
  }
  bool same = true;
  for (std::size_t i = 0; i < now.size(); ++i) {
    if (now[i].name() == before[i].name()) continue;
    errors.forbidden(child(at(path, i), "name"),
                     field + " may not be renamed or reordered on resize");
    same = false;
  }
  return same;
}

// `field` is "requests" or "limits" of the container or pod spec at `path`.
void check_none_removed(FieldErrors& errors, const Path& path, const std::string& field,
                        MapView<Value> now, MapView<Value> before) {
  for (const auto [name, amount] : before) {
    if (now.contains(name)) continue;
    return errors.forbidden(child(child(path, "resources"), field),
                            "resource " + field + " cannot be removed");
  }
}

void restore_cpu_and_memory(MapEditor<Value> list, MapView<Value> before) {
  if (!list.view().is_set()) return;
  // Erasing the last entry removes the list, so it comes after all insertions.
  for (const char* name : {"cpu", "memory"})
    if (before.contains(name)) list.set(name, before[name]);
  for (const char* name : {"cpu", "memory"})
    if (!before.contains(name)) list.erase(name);
}

// Checks the resources of a Container or a PodSpec, then undoes the permitted changes in
// `restored`.
template <class T>
void check_and_restore_resources(FieldErrors& errors, const Path& path, Editor<T> restored,
                                 T before) {
  const corev1::ResourceRequirements now = restored.view().resources(), old = before.resources();
  check_none_removed(errors, path, "requests", now.requests(), old.requests());
  check_none_removed(errors, path, "limits", now.limits(), old.limits());
  if (now.is_set()) {
    restore_cpu_and_memory(restored.resources().requests(), old.requests());
    restore_cpu_and_memory(restored.resources().limits(), old.limits());
  }
  if (restored.view().resources().json().empty()) restored.set_resources(if_set(old));
}

// A kubelet that can resize reports the resources of running containers.
bool node_supports_resize(corev1::Pod pod) {
  for (const corev1::ContainerStatus status : pod.status().container_statuses())
    if (status.state().has_running()) return status.has_resources();
  return true;
}

void check_resize(FieldErrors& errors, corev1::PodSpec now, corev1::Pod pod) {
  const corev1::PodSpec before = pod.spec();
  if (before.os().name() == corev1::OSName::kWindows)
    return errors.forbidden("spec", "a Windows pod cannot be resized");
  if (!node_supports_resize(pod))
    errors.forbidden("spec", "the pod's node does not report resources, so it cannot resize");
  const bool same =
      check_same_containers(errors, "containers", now.containers(), before.containers());
  if (!check_same_containers(errors, "initContainers", now.init_containers(),
                             before.init_containers()) ||
      !same)
    return;
  const auto has_resources = [](corev1::PodSpec spec) {
    return !spec.resources().requests().empty() || !spec.resources().limits().empty();
  };
  if ((has_resources(now) || has_resources(before)) &&
      !feature_enabled("InPlacePodLevelResourcesVerticalScaling"))
    return errors.forbidden("spec.resources", "pods with pod-level resources cannot be resized");
  for (std::size_t i = 0; i < now.init_containers().size(); ++i) {
    const corev1::Container container = now.init_containers()[i];
    if (!is_sidecar(container) && container != before.init_containers()[i] &&
        !feature_enabled("InPlacePodVerticalScalingInitContainers"))
      return errors.forbidden("spec", "only sidecars among the init containers can be resized");
  }
  Document restored(now);
  const auto check_containers = [&](const Path& path, ListEditor<corev1::Container> list,
                                    ListView<corev1::Container> old) {
    const auto containers = list.items();
    for (std::size_t i = 0; i < containers.size(); ++i)
      check_and_restore_resources(errors, at(path, i), containers[i], old[i]);
  };
  check_containers("spec.containers", restored.edit().containers(), before.containers());
  check_containers("spec.initContainers", restored.edit().init_containers(),
                   before.init_containers());
  check_and_restore_resources(errors, "spec", restored.edit(), before);
  if (*restored != before)
    errors.forbidden("spec", "only cpu and memory resources are mutable" +
                                 changed_fields("spec", restored.json(), before.json()));
}

void check_memory_limit_in_place(FieldErrors& errors, const Path& path, corev1::Container now,
                                 corev1::Container before) {
  const auto restarts = [](corev1::ContainerResizePolicy policy) {
    return policy.resource_name() == "memory" &&
           policy.restart_policy() == corev1::ResourceResizeRestartPolicy::kRestartContainer;
  };
  const auto limit = read_quantity(now.resources().limits()["memory"]);
  const auto old = read_quantity(before.resources().limits()["memory"]);
  if (!limit || (old && *old <= *limit) || std::ranges::any_of(now.resize_policy(), restarts))
    return;
  errors.forbidden(child(path, "resources.limits[memory]"),
                   fmt::format("memory limits cannot be {} unless resizePolicy is RestartContainer",
                               old ? "decreased" : "added"));
}

// A resize may add or lower a memory limit only with a restart.
void check_memory_limits_in_place(const Subject& s) {
  if (s.subresource != "resize") return;
  const ContainersByName before(corev1::Pod(s.before()).spec());
  for_each_container("spec", corev1::Pod(s.doc).spec(), [&](const Path& path, auto container) {
    check_memory_limit_in_place(s.errors, path, container, before[container.name()]);
  });
}

// Rules that do not apply to templates, because they depend on admission or on the pod's name.
void check_pod_only(FieldErrors& errors, corev1::Pod pod) {
  const corev1::PodSpec spec = pod.spec();
  for_each_container("spec", spec, [&](const Path& path, corev1::Container container) {
    if (trim(container.image()).size() != container.image().size())
      errors.invalid(child(path, "image"), container.image(),
                     "must not have leading or trailing whitespace");
  });
  std::set<std::string> generated_claims;
  for (const corev1::Volume volume : spec.volumes())
    if (volume.has_ephemeral()) generated_claims.insert(pvc_name(pod, volume));
  for (std::size_t i = 0; i < spec.volumes().size(); ++i) {
    const corev1::Volume volume = spec.volumes()[i];
    const auto path = [&](std::string_view field) { return child(at("spec.volumes", i), field); };
    if (volume.has_image() && volume.image().reference().empty())
      errors.required(path("image.reference"));
    if (volume.has_ephemeral() && !pod.metadata().name().empty())
      check_text(errors, path("name"), pvc_name(pod, volume), dns1123_subdomain_errors);
    const auto& claim = volume.persistent_volume_claim().claim_name();
    if (generated_claims.contains(claim))
      errors.invalid(path("persistentVolumeClaim.claimName"), claim,
                     "must not be the claim of an ephemeral volume");
    for (const corev1::VolumeProjection source : volume.projected().sources())
      if (source.has_service_account_token() && spec.service_account_name().empty())
        errors.forbidden(path("projected"), "a token requires spec.serviceAccountName");
  }
}

void check_pod(const Subject& s) {
  const corev1::Pod pod(s.doc), old(s.before());
  const corev1::PodSpec spec = pod.spec();
  validate_pod_spec(s.errors, "spec", spec, false);
  validate_pod_annotations(s.errors, "metadata.annotations", corev1::PodTemplateSpec(s.doc));
  check_pod_only(s.errors, pod);
  if (!s.old) {
    validate_profiles_match(s.errors, "spec", corev1::PodTemplateSpec(s.doc));
    if (!spec.ephemeral_containers().empty())
      s.errors.forbidden("spec.ephemeralContainers", "cannot be set on create");
    if (!spec.scheduling_gates().empty() && !spec.node_name().empty())
      s.errors.forbidden("spec.nodeName",
                         "cannot be set until all schedulingGates have been cleared");
    return;
  }
  validate_pod_annotation_update(s.errors, pod, old);
  if (!s.subresource.empty() && pod.metadata().annotations().contains(pod_annotations::kMirror))
    return s.errors.forbidden("spec", "a static pod can only be changed on its node");
  if (s.subresource == "ephemeralcontainers")
    return check_ephemeral_update(s.errors, spec, old.spec());
  if (s.subresource == "resize") return check_resize(s.errors, spec, old);
  check_pod_update(s.errors, spec, old.spec());
}

void check_pod_template(const Subject& s) {
  validate_pod_template(s.errors, "template", corev1::PodTemplate(s.doc).template_());
}

void check_binding(const Subject& s) {
  const corev1::ObjectReference target = corev1::Binding(s.doc).target();
  if (!target.kind().empty() && target.kind() != "Node")
    s.errors.not_supported("target.kind", target.kind(), {"Node", "<empty>"});
  if (target.name().empty()) s.errors.required("target.name");
}

}  // namespace

void validate_template_metadata(FieldErrors& errors, const Path& path,
                                corev1::PodTemplateSpec pod_template) {
  validate_labels(errors, child(path, "labels"), pod_template.labels());
  validate_annotations(errors, child(path, "annotations"), pod_template.annotations());
  validate_pod_annotations(errors, child(path, "annotations"), pod_template);
}

void validate_pod_template(FieldErrors& errors, const Path& path,
                           corev1::PodTemplateSpec pod_template) {
  validate_template_metadata(errors, path, pod_template);
  validate_profiles_match(errors, child(path, "spec"), pod_template);
  validate_pod_spec(errors, child(path, "spec"), pod_template.spec(), true);
  if (!pod_template.spec().ephemeral_containers().empty())
    errors.forbidden(child(path, "spec.ephemeralContainers"),
                     "ephemeral containers not allowed in pod template");
}

const KindRules kPodRules = {
    {"io.k8s.api.core.v1.Pod", check_pod},
    {"io.k8s.api.core.v1.Pod", check_memory_limits_in_place, false, Releases::until(33)},
    {"io.k8s.api.core.v1.PodTemplate", check_pod_template},
    {"io.k8s.api.core.v1.Binding", check_binding},
};

}  // namespace skiff::api
