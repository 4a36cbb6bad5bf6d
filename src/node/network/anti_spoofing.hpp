// The filter for frames from pods: the bridge-family nftables table "skiff-guard". Pure.
//
// NetworkPolicies match by address and apply to routed packets. So a pod may send only untagged IP
// packets from its own addresses to its gateway, and the ARP and neighbor discovery messages that
// this needs. Everything else is dropped, and no frame is bridged from one pod to another.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/linux/nftables.hpp"

namespace skiff::network {

// A pod's host-side veth and its allowed source addresses. The first determines its MAC address.
struct Port {
  std::string name;
  std::vector<netlink::IpAddress> addresses;
};

// Replaces the table.
nft::Batch anti_spoofing_table(const std::vector<Port>& ports);
nft::Batch allow_port(const Port& port);
nft::Batch remove_port(const Port& port);

}  // namespace skiff::network
