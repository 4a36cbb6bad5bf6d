#include "model/local_node.hpp"

#include <algorithm>

#include "skiff/wellknown/reserved_ports.hpp"

namespace skiff::proxy {
namespace {

bool has_ip(const std::vector<IpAddress>& list, const IpAddress& address) {
  return std::ranges::find(list, address) != list.end();
}

// Behind NAT, packets for the node's external IP arrive with its internal IP.
void add_translated_ips(const LocalNode& node, ServicePort& port) {
  const auto is_external = [&](const IpAddress& a) { return has_ip(node.external_ips, a); };
  if (std::ranges::none_of(port.load_balancer_ips, is_external)) return;
  for (const IpAddress& internal : node.internal_ips) {
    if (internal.v6 != port.cluster_ip.v6 || has_ip(port.load_balancer_ips, internal)) continue;
    port.load_balancer_ips.push_back(internal);
  }
}

}  // namespace

LocalNode LocalNode::with(corev1::Node node) const {
  LocalNode out{{}, {}, {}, node_port_ips, apiserver_aliases};
  for (const auto entry : node.status().addresses()) {
    const auto address = IpAddress::parse(entry.address());
    if (!address) continue;
    (entry.type() == "ExternalIP" ? out.external_ips : out.internal_ips).push_back(*address);
  }
  for (const wellknown::ReservedPort& port : wellknown::reserved_ports(node.json())) {
    if (port.owner == wellknown::kLoadBalancers) continue;
    out.reserved_ports.emplace(port.protocol == "UDP" ? Protocol::udp : Protocol::tcp, port.number);
  }
  return out;
}

void LocalNode::adapt(ServicePort& port) const {
  add_translated_ips(*this, port);
  if (reserved_ports.contains({port.protocol, port.port})) {
    const auto is_own = [&](const IpAddress& a) {
      return has_ip(internal_ips, a) || has_ip(external_ips, a);
    };
    std::erase_if(port.external_ips, is_own);
    std::erase_if(port.load_balancer_ips, is_own);
  }
  if (reserved_ports.contains({port.protocol, port.node_port})) port.node_port = 0;
  if (!node_port_ips) return;
  port.node_port_ips = node_port_ips;
  std::erase_if(*port.node_port_ips,
                [&](const IpAddress& a) { return a.v6 != port.cluster_ip.v6; });
}

void LocalNode::apply_aliases(std::vector<Endpoint>& endpoints) const {
  for (Endpoint& endpoint : endpoints) {
    const auto alias = apiserver_aliases.find(endpoint.target.address);
    if (alias != apiserver_aliases.end()) endpoint.target.address = alias->second;
  }
  std::ranges::stable_sort(endpoints, {}, &Endpoint::target);
  const auto duplicates = std::ranges::unique(endpoints, {}, &Endpoint::target);
  endpoints.erase(duplicates.begin(), duplicates.end());
}

}  // namespace skiff::proxy
