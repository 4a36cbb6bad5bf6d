// What the rules depend on besides Services, EndpointSlices and pods. Pure.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "model/services.hpp"

namespace skiff::proxy {

struct LocalNode {
  std::vector<IpAddress> internal_ips, external_ips;
  std::set<std::pair<Protocol, std::uint16_t>> reserved_ports;  // on which skiff itself listens
  std::optional<std::vector<IpAddress>> node_port_ips;          // unset: every address of the host
  std::map<IpAddress, IpAddress> apiserver_aliases;
  bool operator==(const LocalNode&) const = default;

  // Returns a copy with the addresses and reserved ports of this node's Node.
  LocalNode with(corev1::Node node) const;
  // Changes a Service port's frontends to those that this node serves.
  void adapt(ServicePort& port) const;
  // Applies `apiserver_aliases`, and keeps the endpoints ordered and distinct.
  void apply_aliases(std::vector<Endpoint>& endpoints) const;
};

}  // namespace skiff::proxy
