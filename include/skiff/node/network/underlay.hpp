// The network between the nodes, and how pod traffic crosses it.
#pragma once

#include <cstdint>
#include <optional>

#include "skiff/lib/linux/netlink.hpp"

namespace skiff::network {

enum class Encapsulation : std::uint8_t {
  automatic,  // none to nodes on the same Ethernet-like link, VXLAN to the others
  vxlan,
  wireguard,
};

struct Underlay {
  Encapsulation encapsulation = Encapsulation::automatic;
  std::optional<netlink::IpAddress> node_ip;  // of this node
  std::uint32_t mtu = 0;  // of the paths between nodes, in bytes; 0: that of the host's links
};

// Whether this is the name of the bridge, a tunnel, or the link of the userspace proxy.
// Those that a network manager would take for Ethernet begin with "veth", which hosts exclude.
inline bool is_cluster_link(std::string_view name) {
  return name == "skiff0" || name == "veth-skiff-vx" || name == "skiff-wg" ||
         name == "veth-skiff-svc";
}

}  // namespace skiff::network
