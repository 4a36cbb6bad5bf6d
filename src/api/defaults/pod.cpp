// Defaulting for pods and pod templates (upstream's core/v1 defaulting).
#include <map>

#include "defaults/defaults.hpp"
#include "formats/openapi.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"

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
std::string_view pull_policy(std::string_view image) {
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

void default_container(const Type& type, Value& c) {
  default_field(type, c, "imagePullPolicy", pull_policy(c["image"].as_string()));
}

void default_volume(const Type& type, Value& v) {
  for (const Field& f : type.fields)
    if (f.kind == Kind::object && v.has(f.name)) return;
  set_field(type, v, "emptyDir", Value::object());
}

void default_image_volume(const Type& type, Value& v) {
  default_field(type, v, "pullPolicy", pull_policy(v["reference"].as_string()));
}

// serviceAccount and serviceAccountName are aliases.
void default_pod_spec(const Type& type, Value& spec) {
  default_field(type, spec, "serviceAccountName", spec["serviceAccount"]);
  if (spec["serviceAccountName"].is_string())
    set_field(type, spec, "serviceAccount", spec["serviceAccountName"]);
}

// Requests that are not given are the limits: in pods alone, not in templates.
void requests_from_limits(Value& resources, const Type& type) {
  if (resources["limits"].empty()) return;
  Value requests = resources["requests"];
  for (const Member& limit : resources["limits"].members())
    if (!requests.has(limit.name)) requests.set(limit.name, limit.value);
  auto& members = requests.mutable_members();
  std::sort(members.begin(), members.end(),
            [](const Member& a, const Member& b) { return a.name < b.name; });
  set_field(type, resources, "requests", std::move(requests));
}

void host_ports(const Type& port_type, Value& container) {
  Value* ports = container.find("ports");
  if (!ports) return;
  for (Value& port : ports->mutable_items())
    default_field(port_type, port, "hostPort", port["containerPort"]);
}

bool pod_level(std::string_view resource) {
  return resource == "cpu" || resource == "memory" || resource.starts_with("hugepages-");
}

// KEP-2837: requests of the whole pod come from its containers, else from its limits.
void default_pod_requests(const Type& type, Value& spec) {
  Value* resources = spec.find("resources");
  if (!resources || (*resources)["limits"].empty()) return;
  std::map<std::string, Value, std::less<>> requests;
  for (const Member& m : (*resources)["requests"].members())
    requests[std::string(m.name)] = m.value;
  for (const auto& [name, q] : container_requests(spec))
    if (name == "cpu" || name == "memory") requests.emplace(name, q.to_string());
  for (const Member& m : (*resources)["limits"].members())
    if (pod_level(m.name)) requests.emplace(std::string(m.name), m.value);
  if (requests.empty()) return;
  Value list = Value::object();
  for (auto& [name, v] : requests) list.set(name, std::move(v));
  set_field(type, *resources, "requests", std::move(list));
}

void default_pod(const Type& type, Value& pod) {
  Value* spec = pod.find("spec");
  if (!spec) return;
  const Type& spec_type = *type.field("spec")->type;
  const Type& container_type = *spec_type.field("containers")->type;
  const Type& resources_type = *container_type.field("resources")->type;
  const Type& port_type = *container_type.field("ports")->type;
  for (const char* list : {"containers", "initContainers"}) {
    Value* containers = spec->find(list);
    if (!containers) continue;
    for (Value& c : containers->mutable_items()) {
      if (Value* resources = c.find("resources")) requests_from_limits(*resources, resources_type);
      if ((*spec)["hostNetwork"].as_bool()) host_ports(port_type, c);
    }
  }
  default_pod_requests(resources_type, *spec);
  if ((*spec)["terminationGracePeriodSeconds"].as_int() < 0)
    spec->set("terminationGracePeriodSeconds", 1);
  default_field(spec_type, *spec, "enableServiceLinks", true);
}

constexpr TypeDefault kPodDefaults[] = {
    {"io.k8s.api.core.v1.Container", default_container},
    {"io.k8s.api.core.v1.EphemeralContainer", default_container},
    {"io.k8s.api.core.v1.Volume", default_volume},
    {"io.k8s.api.core.v1.ImageVolumeSource", default_image_volume},
    {"io.k8s.api.core.v1.PodSpec", default_pod_spec},
    {"io.k8s.api.core.v1.Pod", default_pod},
};

}  // namespace

std::span<const TypeDefault> pod_defaults() { return kPodDefaults; }

}  // namespace skiff::api
