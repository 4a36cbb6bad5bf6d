#include "ports/port_plan.hpp"

#include "network/cluster_network.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/features/localcluster/views/gatewayports.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::localcluster {
namespace {

std::string port_label(const api::Value& object, std::int64_t port) {
  const auto metadata = api::object_meta(object);
  return fmt::format("{}/{}:{}", metadata.namespace_(), metadata.name(), port);
}

}  // namespace

void add_target(PortPlan& plan, ClusterPort port, const PortTarget& target) {
  if (port.number == 0) return;
  const auto [it, inserted] = plan.try_emplace(port, target);
  const auto rank = [](const PortTarget& t) { return std::tie(t.kind, t.created, t); };
  if (!inserted && rank(target) < rank(it->second)) it->second = target;
}

PortPlan ports_of_service(const api::Value& object) {
  const api::corev1::Service service(object);
  const auto spec = service.spec();
  const bool balanced =
      !spec.has_load_balancer_class() && !service.status().load_balancer().ingress().empty();
  PortPlan plan;
  const auto cluster_ip = IpAddress::parse(spec.cluster_ip());
  if (!cluster_ip) return plan;
  const std::string node = cluster_network(cluster_ip->v6).machine(1).to_string();
  for (const auto port : spec.ports()) {
    if (port.protocol().str() == "SCTP") continue;
    const bool udp = port.protocol().str() == "UDP";
    const auto number = static_cast<std::uint16_t>(port.port());
    const auto node_port = static_cast<std::uint16_t>(port.node_port());
    PortTarget target{PortTarget::Kind::service, port_label(object, number), node, node_port};
    // The cluster IP also leads to endpoints on other nodes.
    if (node_port == 0 || spec.external_traffic_policy().str() == "Local") {
      target.address = spec.cluster_ip();
      target.port = number;
    }
    add_target(plan, {node_port, udp}, target);
    target.kind = PortTarget::Kind::balancer;
    target.created = service.metadata().json()["creationTimestamp"].as_string();
    if (balanced) add_target(plan, {number, udp}, target);
  }
  return plan;
}

PortPlan ports_of_pod(const api::Value& object) {
  const api::corev1::Pod pod(object);
  PortPlan plan;
  if (pod.status().phase() != "Running" || !IpAddress::parse(pod.status().host_ip())) return plan;
  const bool ready = api::is_ready(object) && !pod.metadata().has_deletion_timestamp();
  for (const auto& containers : api::container_lists(pod.spec())) {
    for (const auto container : containers) {
      for (const auto port : container.ports()) {
        if (port.protocol().str() == "SCTP") continue;
        const auto number = static_cast<std::uint16_t>(port.host_port());
        add_target(plan, {number, port.protocol().str() == "UDP"},
                   {ready ? PortTarget::Kind::ready_pod : PortTarget::Kind::pod,
                    "pod/" + port_label(object, number), pod.status().host_ip(), number});
      }
    }
  }
  return plan;
}

// Gateways of other controllers are exposed by a Service, which takes precedence.
PortPlan ports_of_gateway(const api::Value& gateway) {
  PortPlan plan;
  for (const auto listener : api::gatewayportsv1::Gateway(gateway).spec().listeners()) {
    if (!listener.protocol().starts_with("HTTP")) continue;
    const auto number = static_cast<std::uint16_t>(listener.port());
    add_target(plan, {number, false},
               {PortTarget::Kind::gateway, "gateway/" + port_label(gateway, number),
                machine_address(1), number});
  }
  return plan;
}

}  // namespace skiff::localcluster
