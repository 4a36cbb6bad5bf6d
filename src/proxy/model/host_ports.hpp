// hostPort mappings from this node to its pods, with hostIP and protocol.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "model/services.hpp"

namespace skiff::proxy {

struct HostPort {
  std::optional<IpAddress> host_ip;  // empty: every address of the node
  std::uint16_t port = 0;
  Protocol protocol = Protocol::tcp;
  Target target;

  bool operator==(const HostPort&) const = default;
};

// Those of a pod that has its address of the family and has not ended. Pods in the host's network
// have their ports themselves.
std::vector<HostPort> host_ports(const api::Value& pod, bool v6 = false);

}  // namespace skiff::proxy
