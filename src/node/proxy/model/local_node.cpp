#include "model/local_node.hpp"

#include <algorithm>

#include "skiff/api/wellknown/reserved_ports.hpp"

namespace skiff::proxy {
namespace {

bool has_ip(const std::vector<IpAddress>& list, const IpAddress& address) {
  return std::ranges::find(list, address) != list.end();
}

bool is_node_ip(const LocalNode& node, const IpAddress& a) {
  return has_ip(node.internal_ips, a) || has_ip(node.external_ips, a);
}

bool is_own(const LocalNode& node, const IpAddress& a) {
  return a.loopback() || node.host_ips.contains(a) || is_node_ip(node, a);
}

// A daemon that is an endpoint of the Service, such as a pod with hostNetwork, is not a conflict.
bool has_other_listener(const LocalNode& node, const IpAddress& address, const ServicePort& port,
                        const SlicePorts& slices) {
  const auto listens = [&](const Target& t) {
    return t.port == port.port && (t.address.unspecified() || t.address == address);
  };
  const auto is_listener = [&](const Endpoint& e) {
    return e.target.port == port.port && is_own(node, e.target.address);
  };
  return port.protocol == Protocol::tcp && std::ranges::any_of(node.owned.listeners, listens) &&
         std::ranges::none_of(endpoints_of(port, slices, NodeTopology()), is_listener);
}

// Servers also have addresses that they do not publish. Port 443 is too common to reserve on all.
bool may_be_apiserver(const LocalNode& node, const Target& target) {
  if (target.port == 443) return node.apiservers.contains(target);
  return std::ranges::count(node.apiservers, target.port, &Target::port) > 0;
}

// The built-in load balancer publishes one address of a node, and answers on the others too.
std::set<IpAddress> unpublished_ips(const LocalNode& node, const ServicePort& port) {
  std::set<IpAddress> out;
  for (const IpAddress& published : port.load_balancer_ips) {
    // Behind NAT, packets for the node's external IP arrive with its internal IP.
    if (has_ip(node.external_ips, published))
      out.insert(node.internal_ips.begin(), node.internal_ips.end());
    if (port.has_balancer_class || !is_node_ip(node, published)) continue;
    for (const IpAddress& a : node.host_ips) {
      const bool allowed = !node.node_port_ips || has_ip(*node.node_port_ips, a);
      const bool has_owner = node.owned.cluster_ips.contains(a) ||
                             node.owned.frontends.contains({port.protocol, {a, port.port}}) ||
                             (a.loopback() && port.port == kStubResolverPort);
      if (allowed && !has_owner) out.insert(a);
    }
  }
  std::erase_if(out, [&](const IpAddress& a) {
    return a.v6 != port.cluster_ip.v6 || has_ip(port.load_balancer_ips, a);
  });
  return out;
}

// A connection from the node to one of its own addresses has that address as its source.
void allow_own_sources(const LocalNode& node, ServicePort& port) {
  const auto has_node = [&](const Prefix& range) {
    return std::ranges::any_of(node.internal_ips, [&](const auto& a) { return range.contains(a); });
  };
  if (std::ranges::none_of(port.source_ranges, has_node)) return;
  for (const IpAddress& a : port.load_balancer_ips) {
    if (is_own(node, a)) port.source_ranges.push_back(host_prefix(a));
  }
}

}  // namespace

LocalNode LocalNode::with(corev1::Node node) const {
  LocalNode out = *this;
  out.internal_ips = out.external_ips = {};
  out.reserved_ports = out.component_ports = {};
  for (const auto entry : node.status().addresses()) {
    const auto address = IpAddress::parse(entry.address());
    if (!address) continue;
    (entry.type() == "ExternalIP" ? out.external_ips : out.internal_ips).push_back(*address);
  }
  for (const wellknown::ReservedPort& port : wellknown::reserved_ports(node.json())) {
    if (port.owner == wellknown::kLoadBalancers) continue;
    const Protocol protocol = port.protocol == "UDP" ? Protocol::udp : Protocol::tcp;
    out.reserved_ports.emplace(protocol, port.number);
    if (port.owner != "ingress" && port.owner != "api-server")
      out.component_ports.emplace(protocol, port.number);
  }
  return out;
}

bool LocalNode::serves(const HostPort& port) const {
  const std::pair number(port.protocol, port.port);
  if (reserved_ports.contains(number) || owned.node_ports.contains(number)) return false;
  return !port.host_ip ||
         (is_own(*this, *port.host_ip) && !owned.cluster_ips.contains(*port.host_ip));
}

bool LocalNode::adapt(ServicePort& port, const SlicePorts& slices) const {
  const std::pair number(port.protocol, port.port);
  const auto taken_on_node = [&](const IpAddress& a) {
    return is_own(*this, a) &&
           (reserved_ports.contains(number) ||
            (port.port != port.node_port && owned.node_ports.contains(number)) ||
            has_other_listener(*this, a, port, slices));
  };
  // The author of a Service chooses its external IPs freely.
  const auto taken = [&](const IpAddress& a) {
    return taken_on_node(a) || owned.cluster_ips.contains(a) ||
           (cluster_cidr.contains(a) && !is_own(*this, a)) || component_ports.contains(number) ||
           may_be_apiserver(*this, {a, port.port});
  };
  // Any other address was assigned to this Service, even if its controller, as kube-vip does, has
  // added it to an interface.
  const auto taken_on_node_ip = [&](const IpAddress& a) {
    return is_node_ip(*this, a) && taken_on_node(a);
  };
  std::set<IpAddress> further = unpublished_ips(*this, port);
  const std::size_t left_out = std::erase_if(port.external_ips, taken) +
                               std::erase_if(port.load_balancer_ips, taken_on_node_ip) +
                               std::erase_if(further, taken_on_node);
  const bool complete = left_out == 0;
  port.load_balancer_ips.insert(port.load_balancer_ips.end(), further.begin(), further.end());
  allow_own_sources(*this, port);
  if (reserved_ports.contains({port.protocol, port.node_port})) port.node_port = 0;
  if (!node_port_ips) return complete;
  port.node_port_ips = node_port_ips;
  std::erase_if(*port.node_port_ips,
                [&](const IpAddress& a) { return a.v6 != port.cluster_ip.v6; });
  return complete;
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
