// Defaulting for pods and pod templates (upstream's core/v1 defaulting).
#include <map>

#include "defaults/defaults.hpp"
#include "formats/openapi.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/sharing.hpp"

namespace skiff::api {
namespace {

// An optional registry host, then lower-case path components (the OCI distribution specification).
bool is_repository(std::string_view name) {
  static const std::string kPattern = [] {
    const std::string label = "[a-zA-Z0-9]([a-zA-Z0-9-]*[a-zA-Z0-9])?";
    const std::string host = "(" + label + R"((\.)" + label + R"()*|\[[a-fA-F0-9:]+\])(:[0-9]+)?)";
    const std::string part = "[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*";
    return "^(" + host + "/)?" + part + "(/" + part + ")*$";
  }();
  constexpr std::size_t kMaxName = 255;
  // A name without a slash is short for library/NAME.
  const std::size_t implied = name.find('/') == name.npos ? std::string_view("library/").size() : 0;
  const bool is_image_id = matches_regex("^[a-f0-9]{64}$", name);
  return implied + name.size() <= kMaxName && !is_image_id && matches_regex(kPattern, name);
}

// Always for `latest` (also when no tag is given and nothing pins the image), else IfNotPresent.
std::string_view default_pull_policy(std::string_view image) {
  if (image.empty()) return "IfNotPresent";
  bool pinned = image.find('@') != std::string_view::npos;
  std::string_view name = image.substr(0, image.find('@'));
  auto slash = name.rfind('/');
  auto colon = name.rfind(':');
  bool tagged =
      colon != std::string_view::npos && (slash == std::string_view::npos || colon > slash);
  bool latest = tagged ? name.substr(colon + 1) == "latest" : !pinned;
  return latest && is_repository(name.substr(0, tagged ? colon : name.size())) ? "Always"
                                                                               : "IfNotPresent";
}

void default_container(const Type& type, Value& container) {
  default_field(type, container, "imagePullPolicy",
                default_pull_policy(corev1::Container(container).image()));
}

void default_volume(const Type& type, Value& v) {
  for (const Field& f : type.fields)
    if (f.kind == Kind::object && v.has(f.name)) return;
  set_field(type, v, "emptyDir", Value::object());
}

void default_image_volume(const Type& type, Value& source) {
  default_field(type, source, "pullPolicy",
                default_pull_policy(corev1::ImageVolumeSource(source).reference()));
}

// serviceAccount and serviceAccountName are aliases.
void default_pod_spec(const Type& type, Value& value) {
  const corev1::PodSpec spec(value);
  if (spec.service_account_name().empty() && !spec.service_account().empty())
    set_field(type, value, "serviceAccountName", spec.service_account());
  if (!spec.service_account_name().empty())
    set_field(type, value, "serviceAccount", spec.service_account_name());
}

// Missing requests default to the limits. This applies to pods, not to templates.
void default_requests(const Type& type, Editor<corev1::Container> container) {
  const corev1::ResourceRequirements resources = container.view().resources();
  if (resources.limits().empty()) return;
  set_field(type, container.resources().json(), "requests",
            with_default_entries(resources.requests(), resources.limits()));
}

void default_host_ports(const Type& port_type, Editor<corev1::Container> container) {
  for (const Editor<corev1::ContainerPort> port : container.ports().items())
    default_field(port_type, port.json(), "hostPort", port.view().container_port());
}

bool is_pod_level_resource(std::string_view resource) {
  return resource == "cpu" || resource == "memory" || resource.starts_with("hugepages-");
}

// KEP-2837: requests of the whole pod come from its containers, else from its limits.
void default_pod_requests(const Type& type, Editor<corev1::PodSpec> spec) {
  const corev1::ResourceRequirements resources = spec.view().resources();
  if (resources.limits().empty()) return;
  std::map<std::string, Value, std::less<>> requests;
  for (const auto [name, amount] : resources.requests()) requests[std::string(name)] = amount;
  for (const auto& [name, amount] : container_requests(spec.json()))
    if (name == "cpu" || name == "memory") requests.emplace(name, amount.to_string());
  for (const auto [name, amount] : resources.limits())
    if (is_pod_level_resource(name)) requests.emplace(std::string(name), amount);
  if (requests.empty()) return;
  Value list = Value::object();
  for (auto& [name, amount] : requests) list.set(name, std::move(amount));
  set_field(type, spec.resources().json(), "requests", std::move(list));
}

void default_pod(const Type& type, Value& pod) {
  if (const auto given = corev1::Pod(pod).spec(); !given.is_set() || is_shared(given.json()))
    return;
  const Editor<corev1::PodSpec> spec = edit<corev1::Pod>(pod).spec();
  const Type& spec_type = *type.field("spec")->type;
  const Type& container_type = *spec_type.field("containers")->type;
  const Type& resources_type = *container_type.field("resources")->type;
  const Type& port_type = *container_type.field("ports")->type;
  for (const auto& list : {spec.containers(), spec.init_containers()}) {
    for (const Editor<corev1::Container> container : list.items()) {
      default_requests(resources_type, container);
      if (spec.view().host_network()) default_host_ports(port_type, container);
    }
  }
  default_pod_requests(resources_type, spec);
  if (spec.view().termination_grace_period_seconds() < 0)
    spec.set_termination_grace_period_seconds(1);
  default_field(spec_type, spec.json(), "enableServiceLinks", true);
}

// Keeps podIP and podIPs[0] equal. podIP takes precedence.
void default_pod_status(const Type& type, Value& value) {
  const corev1::PodStatus status(value);
  const std::string primary = status.pod_ip(), first = status.pod_ips()[0].ip();
  if (primary.empty() && !first.empty()) set_field(type, value, "podIP", first);
  if (primary.empty() || primary == first) return;
  set_field(type, value, "podIPs", Value::array());
  edit<corev1::PodStatus>(value).pod_ips().add().set_ip(primary);
}

}  // namespace

const TypeDefaults kPodDefaults = {
    {"io.k8s.api.core.v1.Container", default_container},
    {"io.k8s.api.core.v1.EphemeralContainer", default_container},
    {"io.k8s.api.core.v1.Volume", default_volume},
    {"io.k8s.api.core.v1.ImageVolumeSource", default_image_volume},
    {"io.k8s.api.core.v1.PodSpec", default_pod_spec},
    {"io.k8s.api.core.v1.PodStatus", default_pod_status},
    {"io.k8s.api.core.v1.Pod", default_pod},
};

}  // namespace skiff::api
