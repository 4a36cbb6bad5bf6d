// Whether the host firewall lets other machines reach this node's ports. See firewall.hpp.
#pragma once

#include <vector>

#include "skiff/lib/linux/firewall.hpp"

namespace skiff::firewall {

struct Port {
  std::uint16_t number = 0;
  bool udp = false;
};

struct NodeTraffic {
  std::vector<netlink::IpAddress> sources;
  std::vector<Port> ports;
  // The command opens the blocked ports to everyone, instead of all ports to the blocked sources.
  bool any_source = false;
};

// Like inspect(), for new connections to this host. Skips sources to which there is no route.
Result<Report> inspect_ports(const NodeTraffic& traffic);

}  // namespace skiff::firewall
