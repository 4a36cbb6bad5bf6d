// Decides which ports of a local cluster are forwarded from the host. Pure.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "skiff/api/value.hpp"

namespace skiff::localcluster {

// A port number on the cluster's nodes.
struct ClusterPort {
  std::uint16_t number = 0;
  bool udp = false;
  auto operator<=>(const ClusterPort&) const = default;
};

struct PortTarget {
  // If several claim a port, the first of these wins, as on a node. The host port of a
  // PortMapping keeps its target in any case. A load balancer gets only what no pod has
  // and the Ingress proxy has not opened.
  enum class Kind : std::uint8_t {
    api,
    service,
    ready_pod,
    pod,
    balancer,
    ingress,
    gateway,
    node,
    mapping
  };
  Kind kind = Kind::node;
  std::string name;     // for `skiff ls`
  std::string address;  // in the cluster
  std::uint16_t port = 0;
  std::string created = {};  // of a load balancer: the oldest wins
  auto operator<=>(const PortTarget&) const = default;
};

using PortPlan = std::map<ClusterPort, PortTarget>;

void add_target(PortPlan& plan, ClusterPort port, const PortTarget& target);

// The NodePorts and load balancer ports of a Service, the hostPorts of a pod, and the listeners of
// a Gateway. SCTP ports are left out.
PortPlan ports_of_service(const api::Value& service);
PortPlan ports_of_pod(const api::Value& pod);
PortPlan ports_of_gateway(const api::Value& gateway);

}  // namespace skiff::localcluster
