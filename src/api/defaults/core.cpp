// Defaulting for the core API group, except pods.
#include <algorithm>
#include <map>

#include "defaults/defaults.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

void default_service_port(const Type& type, Value& value) {
  const corev1::ServicePort port(value);
  const Value& target = port.target_port();
  const bool unset = target.is_string() ? target.as_string().empty() : target.as_int() == 0;
  if (unset) set_field(type, value, "targetPort", port.port());
}

void default_service_spec(const Type& type, Value& value) {
  using corev1::ServiceType;
  constexpr std::int64_t kAffinitySeconds = 10800;
  const corev1::ServiceSpec spec(value);
  if (spec.session_affinity() == corev1::ServiceAffinity::kNone)
    edit<corev1::ServiceSpec>(value).clear_session_affinity_config();
  if (spec.session_affinity() == corev1::ServiceAffinity::kClientIP &&
      !spec.session_affinity_config().client_ip().has_timeout_seconds()) {
    Document<corev1::SessionAffinityConfig> config;
    config.edit().client_ip().set_timeout_seconds(kAffinitySeconds);
    set_field(type, value, "sessionAffinityConfig", std::move(config).release());
  }
  const bool is_load_balancer = spec.type() == ServiceType::kLoadBalancer;
  const bool has_node_ports = is_load_balancer || spec.type() == ServiceType::kNodePort;
  const bool is_cluster_ip = spec.type() == ServiceType::kClusterIP;
  if (has_node_ports || (is_cluster_ip && !spec.external_ips().empty()))
    default_field(type, value, "externalTrafficPolicy", "Cluster");
  if (has_node_ports || is_cluster_ip)
    default_field(type, value, "internalTrafficPolicy", "Cluster");
  if (spec.type() == ServiceType::kExternalName)
    edit<corev1::ServiceSpec>(value).clear_internal_traffic_policy();
  if (is_load_balancer) default_field(type, value, "allocateLoadBalancerNodePorts", true);
}

void default_service(const Type&, Value& value) {
  const corev1::Service service(value);
  if (service.spec().type() != corev1::ServiceType::kLoadBalancer) return;
  if (service.status().load_balancer().ingress().empty()) return;
  const Type* type = find_type("io.k8s.api.core.v1.LoadBalancerIngress");
  for (const auto ingress : edit<corev1::Service>(value).status().load_balancer().ingress().items())
    if (!ingress.view().ip().empty()) default_field(*type, ingress.json(), "ipMode", "VIP");
}

void default_replication_controller(const Type& type, Value& value) {
  const Editor<corev1::ReplicationController> controller(value);
  const Value labels = controller.view().spec().template_().labels().json();
  if (labels.empty()) return;
  default_field(*type.field("spec")->type, controller.spec().json(), "selector", labels);
  if (controller.view().metadata().is_set())
    default_field(*type.field("metadata")->type, controller.metadata().json(), "labels", labels);
}

void default_limit_range_item(const Type& type, Value& value) {
  const corev1::LimitRangeItem item(value);
  if (item.type() != "Container") return;
  const auto fill = [&](std::string_view field, MapView<Value> amounts, MapView<Value> defaults) {
    if (!defaults.empty()) set_field(type, value, field, with_default_entries(amounts, defaults));
  };
  fill("default", item.default_(), item.max());
  fill("defaultRequest", item.default_request(), item.default_());
  fill("defaultRequest", item.default_request(), item.min());
}

void default_node_status(const Type& type, Value& status) {
  const auto capacity = corev1::NodeStatus(status).capacity();
  if (!capacity.empty()) default_field(type, status, "allocatable", capacity.json());
}

void default_namespace(const Type& type, Value& value) {
  constexpr std::string_view kLabel = "kubernetes.io/metadata.name";
  const corev1::Namespace ns(value);
  if (ns.name().empty() || ns.labels()[kLabel] == ns.name()) return;
  Value labels = ns.labels().json();
  labels.set(kLabel, ns.name());
  auto& members = labels.mutable_members();
  std::ranges::sort(members, [](const Member& a, const Member& b) { return a.name < b.name; });
  set_field(*type.field("metadata")->type, edit<corev1::Namespace>(value).metadata().json(),
            "labels", std::move(labels));
}

// This comes before field tracking, so the writer of stringData owns the keys in data.
void merge_string_data(const Type& type, Value& value) {
  const corev1::Secret secret(value);
  if (!secret.string_data().is_set()) return;
  std::map<std::string, Value, std::less<>> merged;
  for (const auto [name, encoded] : secret.data()) merged[std::string(name)] = encoded;
  for (const auto [name, text] : secret.string_data())
    merged[std::string(name)] = base64_encode(text);
  edit<corev1::Secret>(value).clear_string_data();
  std::vector<Member> members;
  for (auto& [name, encoded] : merged) members.push_back({name, std::move(encoded)});
  if (!members.empty()) set_field(type, value, "data", Value::object(std::move(members)));
}

}  // namespace

const TypeDefaults kCoreDefaults = {
    {"io.k8s.api.core.v1.Secret", merge_string_data},
    {"io.k8s.api.core.v1.Service", default_service},
    {"io.k8s.api.core.v1.ServiceSpec", default_service_spec},
    {"io.k8s.api.core.v1.ServicePort", default_service_port},
    {"io.k8s.api.core.v1.ReplicationController", default_replication_controller},
    {"io.k8s.api.core.v1.LimitRangeItem", default_limit_range_item},
    {"io.k8s.api.core.v1.NodeStatus", default_node_status},
    {"io.k8s.api.core.v1.Namespace", default_namespace},
};

}  // namespace skiff::api
