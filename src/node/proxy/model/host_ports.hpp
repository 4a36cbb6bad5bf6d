// hostPort mappings from this node to its pods, with hostIP and protocol.
#pragma once

#include <optional>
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

// Returns the pod's mappings in one IP family. Empty if it has no address of that family, has
// terminated, or uses the host network.
std::vector<HostPort> host_ports(corev1::Pod pod, bool v6 = false);

}  // namespace skiff::proxy
