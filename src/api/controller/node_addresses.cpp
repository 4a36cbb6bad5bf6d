#include "skiff/api/controller/node_addresses.hpp"

#include "skiff/api/controller/helpers.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/api/wellknown/node_metadata.hpp"
#include "skiff/api/wellknown/reserved_ports.hpp"
#include "skiff/api/wellknown/upstream_nodes.hpp"

namespace skiff::controllers {

namespace corev1 = api::corev1;
using api::Document;
using api::Editor;
using api::Ptr;
using api::Value;

namespace {

constexpr const char* kExcluded = "node.kubernetes.io/exclude-from-external-load-balancers";

bool has_k3s_label(corev1::Node node) {
  return node.labels().contains(wellknown::kBalancerEnabled);
}
bool is_enabled_for_balancers(corev1::Node node) {
  return node.labels()[wellknown::kBalancerEnabled] == "true";
}

bool accepts_traffic(corev1::Node node) {
  return !node.labels().contains(kExcluded) && !node.deleting() && api::is_ready(node);
}

// The node's address of a family for clients outside the cluster; "" for none.
std::string external_address(corev1::Node node, std::string_view family) {
  for (const char* type : {"ExternalIP", "InternalIP"}) {
    for (const corev1::NodeAddress a : node.status().addresses()) {
      if (a.type() == type && family_of(a.address()) == family) return a.address();
    }
  }
  return "";
}

// Only the server's node counts: other nodes can write their own annotations.
std::string_view forwarded_ports(corev1::Node node) {
  if (!wellknown::is_server_node(node)) return "";
  return node.annotations()[wellknown::kForwardedPorts];
}

std::string loopback_address(corev1::Node node) {
  return wellknown::is_server_node(node) ? node.labels()[wellknown::kLoopbackAddress] : "";
}

// If a local cluster forwards any of `ports` from another number, lists the host's numbers for all
// of them, in order, in this element of status.loadBalancer.ingress.
void set_forwarded_ports(Editor<corev1::LoadBalancerIngress> entry,
                         std::span<const ExposedPort> ports, corev1::Node node) {
  const Result<Value> on_host = api::parse_json(forwarded_ports(node));
  if (!on_host) return;
  const auto host_port = [&](const ExposedPort& p) { return (*on_host)[p.key].as_int(p.number); };
  if (std::ranges::all_of(ports, [&](const auto& p) { return host_port(p) == p.number; })) return;
  entry.clear_ports();
  for (const ExposedPort& port : ports) {
    entry.ports()
        .add()
        .set_port(host_port(port))
        .set_protocol(corev1::Protocol::Constant{port.protocol});
  }
}

}  // namespace

std::string balancer_pool(api::ObjectView object) {
  return object.labels()[wellknown::kBalancerPool];
}

bool keep_labeled_nodes(std::vector<Ptr<corev1::Node>>& nodes, std::string_view pool) {
  if (std::ranges::none_of(nodes, [](const auto& node) { return has_k3s_label(*node); }))
    return false;
  std::erase_if(nodes, [&](const auto& node) {
    return !is_enabled_for_balancers(*node) || (!pool.empty() && balancer_pool(*node) != pool);
  });
  return true;
}

bool affects_balancer_addresses(corev1::Node previous, corev1::Node current) {
  if (has_k3s_label(previous) != has_k3s_label(current)) return true;
  if (is_enabled_for_balancers(previous) != is_enabled_for_balancers(current)) return true;
  if (balancer_pool(previous) != balancer_pool(current)) return true;
  if (forwarded_ports(previous) != forwarded_ports(current)) return true;
  if (accepts_traffic(previous) != accepts_traffic(current)) return true;
  if (loopback_address(previous) != loopback_address(current)) return true;
  return accepts_traffic(current) && previous.status().addresses() != current.status().addresses();
}

Document<corev1::LoadBalancerStatus> balancer_status(corev1::Service service,
                                                     std::span<const Ptr<corev1::Node>> nodes,
                                                     const std::set<std::string>& with_endpoints) {
  using corev1::LoadBalancerIPMode;
  Document<corev1::LoadBalancerStatus> status;
  const auto ingress = status.edit().ingress();
  const bool local =
      service.spec().external_traffic_policy() == corev1::ServiceExternalTrafficPolicy::kLocal;
  for (const auto& node : nodes) {
    if (!accepts_traffic(*node) || (local && !with_endpoints.contains(node->name()))) continue;
    for (const auto& family : service.spec().ip_families()) {
      const std::string address = external_address(*node, family);
      if (address.empty()) continue;
      ingress.add().set_ip(address).set_ip_mode(LoadBalancerIPMode::kVIP);
      if (ingress.view().size() == kMaxBalancerAddresses) return status;
    }
  }
  return status;
}

Document<corev1::LoadBalancerStatus> node_addresses(
    client::TypedInformer<corev1::Node> nodes, std::span<const ExposedPort> ports,
    const std::function<bool(corev1::Node)>& serves) {
  Document<corev1::Service> dual_stack;
  dual_stack.edit().spec().set_ip_families(std::vector<std::string>{"IPv4", "IPv6"});
  std::vector<Ptr<corev1::Node>> serving = nodes.list();
  for (const auto& node : serving) {
    const std::string address = loopback_address(*node);
    if (address.empty()) continue;
    Document<corev1::LoadBalancerStatus> status;
    if (!serves || serves(*node))
      set_forwarded_ports(status.edit().ingress().add().set_ip(address), ports, *node);
    return status;
  }
  keep_labeled_nodes(serving, "");
  std::erase_if(serving, [&](const auto& node) {
    return wellknown::runs_upstream_kubelet(*node) || (serves && !serves(*node));
  });
  Document<corev1::LoadBalancerStatus> status = balancer_status(*dual_stack, serving, {});
  for (const auto entry : status.edit().ingress().items()) entry.clear_ip_mode();
  return status;
}

bool affects_node_addresses(corev1::Node previous, corev1::Node current,
                            std::string_view annotation) {
  return affects_balancer_addresses(previous, current) ||
         wellknown::runs_upstream_kubelet(previous) != wellknown::runs_upstream_kubelet(current) ||
         previous.annotations()[annotation] != current.annotations()[annotation];
}

}  // namespace skiff::controllers
