// What the rules depend on besides Services, EndpointSlices and pods. Pure.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "model/services.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::proxy {

using PortSet = std::set<std::pair<Protocol, std::uint16_t>>;

// What has an owner already, as far as an external IP, a load balancer or a host port asks for it.
struct Owned {
  std::set<IpAddress> cluster_ips;
  PortSet node_ports;
  std::set<std::pair<Protocol, Target>> frontends;  // that Services name on the host's addresses
  std::set<Target> listeners;  // TCP, of the host's daemons; the address may be unspecified
  bool operator==(const Owned&) const = default;
};

struct LocalNode {
  std::vector<IpAddress> internal_ips, external_ips;
  std::set<IpAddress> host_ips;  // of all interfaces
  netlink::Ranges cluster_cidr;
  PortSet reserved_ports;  // on which skiff itself listens
  // Other nodes listen on these too, at addresses that this node may not know.
  PortSet component_ports;
  std::set<Target> apiservers;
  Owned owned;
  std::optional<std::vector<IpAddress>> node_port_ips;  // unset: every address of the host
  std::map<IpAddress, IpAddress> apiserver_aliases;
  bool operator==(const LocalNode&) const = default;

  // Returns a copy with the addresses and reserved ports of this node's Node.
  LocalNode with(corev1::Node node) const;
  // Changes a Service port's frontends to those that this node serves. Returns false if
  // one was left out because it has another owner.
  bool adapt(ServicePort& port, const SlicePorts& slices) const;
  bool serves(const HostPort& port) const;
  // Applies `apiserver_aliases`, and keeps the endpoints ordered and distinct.
  void apply_aliases(std::vector<Endpoint>& endpoints) const;
};

}  // namespace skiff::proxy
