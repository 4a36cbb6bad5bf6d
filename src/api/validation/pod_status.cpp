// Validates updates of a pod's status.
#include <map>
#include <set>

#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/by_name.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

// Whether a container that ended may run again: by the pod's policy, its own, or a restart rule
// (KEP-5307). The kubelet evaluates the rules; here it is enough that there are any.
class RestartRules {
 public:
  explicit RestartRules(corev1::PodSpec spec)
      : spec_(spec), regular_(spec.containers()), init_(spec.init_containers()) {
    using Action = corev1::ContainerRestartRuleAction;
    for (const auto list : {spec.containers(), spec.init_containers()})
      for (const corev1::Container c : list)
        for (const auto rule : c.restart_policy_rules())
          restarts_all_ |= rule.action() == Action::kRestartAllContainers;
  }

  bool may_restart(std::string_view name, std::int64_t exit_code) const {
    const corev1::Container init = init_[name], c = init.is_set() ? init : regular_[name];
    if (restarts_all_ || !c.restart_policy_rules().empty()) return true;
    // Init containers run again in a new sandbox.
    if (init.is_set() && spec_.restart_policy() != corev1::RestartPolicy::kNever) return true;
    const std::string_view policy =
        c.restart_policy().empty() ? spec_.restart_policy().str() : c.restart_policy().str();
    return policy == "Always" || (policy == "OnFailure" && exit_code != 0);
  }

 private:
  corev1::PodSpec spec_;
  ByName<corev1::Container> regular_, init_;
  bool restarts_all_ = false;
};

// `before` and `now` are the statuses in the list at `path`. `rules` is null for ephemeral
// containers, which never restart.
void check_state_transitions(FieldErrors& errors, std::string_view path,
                             ListView<corev1::ContainerStatus> before,
                             ListView<corev1::ContainerStatus> now, const RestartRules* rules) {
  std::map<std::string_view, std::int64_t> exit_codes;  // of the terminated containers, by name
  for (const auto status : before) {
    if (status.state().has_terminated())
      exit_codes.emplace(status.name(), status.state().terminated().exit_code());
  }
  for (std::size_t i = 0; i < now.size(); ++i) {
    if (now[i].state().has_terminated()) continue;
    const auto terminated = exit_codes.extract(now[i].name());
    if (terminated && !(rules && rules->may_restart(terminated.key(), terminated.mapped())))
      errors.forbidden(child(at(Path(path), i), "state"),
                       "may not be transitioned to non-terminated state");
  }
}

void check_placement_status(FieldErrors& errors, corev1::PodStatus status, corev1::Pod old) {
  if (!status.host_ips().empty() && status.host_ips()[0].ip() != status.host_ip())
    errors.invalid("status.hostIPs[0].ip", status.host_ips()[0].ip(), "must be equal to `hostIP`");
  if (!old.spec().node_name().empty() && !status.nominated_node_name().empty() &&
      feature_enabled("ClearingNominatedNodeNameAfterBinding") &&
      status.nominated_node_name() != old.status().nominated_node_name())
    errors.forbidden("status.nominatedNodeName", "may not be set on a pod that is bound to a node");
}

void check_claim_statuses(FieldErrors& errors, corev1::Pod pod) {
  const auto statuses = pod.status().resource_claim_statuses();
  if (statuses.empty()) return;
  const Path path = "status.resourceClaimStatuses";
  check_unique(errors, path, statuses, "name", &corev1::PodResourceClaimStatus::name);
  std::set<std::string_view> claims;
  for (const corev1::PodResourceClaim claim : pod.spec().resource_claims())
    claims.insert(claim.name());
  for (std::size_t i = 0; i < statuses.size(); ++i)
    if (!claims.contains(statuses[i].name()))
      errors.invalid(child(at(path, i), "name"), statuses[i].name(),
                     "must be the name of an entry in `spec.resourceClaims`");
}

void check_extended_resource_claim(FieldErrors& errors, corev1::Pod pod) {
  const auto mappings = pod.status().extended_resource_claim_status().request_mappings();
  if (mappings.empty()) return;
  const ContainersByName containers(pod.spec());
  std::set<std::string> seen;
  for (std::size_t i = 0; i < mappings.size(); ++i) {
    const Path here = at("status.extendedResourceClaimStatus.requestMappings", i);
    const corev1::Container found = containers[mappings[i].container_name()];
    if (!found.is_set())
      errors.not_found(child(here, "containerName"), mappings[i].container_name());
    else if (!found.resources().requests().contains(mappings[i].resource_name()))
      errors.not_found(child(here, "resourceName"), mappings[i].resource_name());
    if (!seen.insert(to_json(mappings[i].json())).second)
      errors.duplicate(here, mappings[i].json());
  }
}

// The resources that `container` requests, and "claim:CLAIM[/REQUEST]" for its claims.
std::set<std::string> used_resources(corev1::Container container) {
  std::set<std::string> out;
  for (const auto [name, amount] : container.resources().requests()) out.emplace(name);
  for (const corev1::ResourceClaim claim : container.resources().claims())
    out.insert("claim:" + claim.name() + (claim.request().empty() ? "" : "/" + claim.request()));
  return out;
}

void check_devices(FieldErrors& errors, const Path& path,
                   ListView<corev1::ResourceHealth> devices) {
  constexpr std::size_t kMaxMessage = 1024;
  check_unique(errors, path, devices, "resourceID", &corev1::ResourceHealth::resource_id);
  for (const auto& [here, device] : elements(path, devices)) {
    check_one_of(errors, child(here, "health"), device.health(),
                 {"Healthy", "Unhealthy", "Unknown"});
    if (device.has_message() && device.message().empty()) errors.required(child(here, "message"));
    check_max_bytes(errors, child(here, "message"), device.message(), kMaxMessage);
  }
}

void check_device_health(FieldErrors& errors, std::string_view list,
                         ListView<corev1::ContainerStatus> statuses,
                         ListView<corev1::Container> containers) {
  const ByName by_name(containers);
  for (std::size_t i = 0; i < statuses.size(); ++i) {
    const auto resources = statuses[i].allocated_resources_status();
    if (resources.empty()) continue;
    const corev1::Container container = by_name[statuses[i].name()];
    const std::set<std::string> used = used_resources(container);
    const Path path = child(at(Path(list), i), "allocatedResourcesStatus");
    for (const auto& [here, resource] : elements(path, resources)) {
      if (container.is_set() && !used.contains(resource.name()))
        errors.invalid(child(here, "name"), resource.name(),
                       "must be a request or a claim of the container");
      check_devices(errors, child(here, "resources"), resource.resources());
    }
  }
}

void check_windows_users(FieldErrors& errors, corev1::PodStatus status) {
  for (const auto& [list, statuses] :
       {std::pair("status.containerStatuses", status.container_statuses()),
        std::pair("status.initContainerStatuses", status.init_container_statuses()),
        std::pair("status.ephemeralContainerStatuses", status.ephemeral_container_statuses())}) {
    for (const auto& [here, container] : elements(list, statuses))
      if (container.user().has_linux())
        errors.forbidden(child(here, "user.linux"), "cannot be set for a Windows pod");
  }
}

// `IP` is PodIP or HostIP.
template <class IP>
void check_ip_families(FieldErrors& errors, const Path& path, ListView<IP> ips, ListView<IP> old) {
  std::set<AddressFamily> families;
  for (const IP address : ips) families.insert(address_family(address.ip()));
  if (families.size() < ips.size() && ips != old)
    errors.invalid(path, ips.json(), "may specify no more than one IP for each IP family");
}

void check_pod_status(const Subject& s) {
  if (!s.old) return;
  const corev1::Pod pod(s.doc), old(*s.old);
  if (pod.spec().node_name() != old.spec().node_name())
    s.errors.forbidden("status.nodeName", "may not be changed directly");
  check_ip_families(s.errors, "status.podIPs", pod.status().pod_ips(), old.status().pod_ips());
  check_ip_families(s.errors, "status.hostIPs", pod.status().host_ips(), old.status().host_ips());
  validate_pod_annotation_update(s.errors, pod, old);
  validate_pod_annotations(s.errors, "metadata.annotations", corev1::PodTemplateSpec(s.doc));
  check_placement_status(s.errors, pod.status(), old);
  check_claim_statuses(s.errors, pod);
  check_extended_resource_claim(s.errors, pod);
  check_device_health(s.errors, "status.initContainerStatuses",
                      pod.status().init_container_statuses(), pod.spec().init_containers());
  check_device_health(s.errors, "status.containerStatuses", pod.status().container_statuses(),
                      pod.spec().containers());
  if (pod.spec().os().name() == corev1::OSName::kWindows)
    check_windows_users(s.errors, pod.status());
  const auto ephemeral = pod.status().ephemeral_container_statuses();
  for (std::size_t i = 0; i < ephemeral.size(); ++i) {
    if (ephemeral[i].allocated_resources_status().empty()) continue;
    s.errors.forbidden(
        child(at("status.ephemeralContainerStatuses", i), "allocatedResourcesStatus"),
        "an ephemeral container has no resources");
  }
  check_state_transitions(s.errors, "status.ephemeralContainerStatuses",
                          old.status().ephemeral_container_statuses(), ephemeral, nullptr);
  if (pod.spec().restart_policy() == corev1::RestartPolicy::kAlways) return;
  const RestartRules rules(pod.spec());
  check_state_transitions(s.errors, "status.initContainerStatuses",
                          old.status().init_container_statuses(),
                          pod.status().init_container_statuses(), &rules);
  check_state_transitions(s.errors, "status.containerStatuses", old.status().container_statuses(),
                          pod.status().container_statuses(), &rules);
}

void check_qos_class_is_kept(const Subject& s) {
  const corev1::PodStatus status = corev1::Pod(s.doc).status();
  if (s.old && status.qos_class() != corev1::Pod(*s.old).status().qos_class())
    s.errors.invalid("status.qosClass", as_encoded(status, status.qos_class()), kImmutable);
}

}  // namespace

const KindRules kPodStatusRules = {
    {"io.k8s.api.core.v1.Pod", check_pod_status, true},
    {"io.k8s.api.core.v1.Pod", check_qos_class_is_kept, true, Releases::since(32)},
};

}  // namespace skiff::api
