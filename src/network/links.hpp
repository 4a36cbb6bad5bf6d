// The system calls of the pod network, each a synchronous step for env.blocking.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "addresses.hpp"
#include "skiff/linux/netlink.hpp"
#include "skiff/network/network.hpp"

namespace skiff::network {

Prefix alone(const IpAddress& address);  // with /32 or /128
// That of the default route's link, else 1500.
std::uint32_t uplink_mtu(netlink::Route& route);

struct Bridge {
  int index = 0;
  std::uint32_t mtu = 0;
  std::vector<Owner> pods;  // attached already
  bool guarded = false;     // see guard.hpp
};

// Makes or completes what all pods share. Deletes half-made pairs of ours (no alias).
Result<Bridge> set_up(const Options& options, const Ranges& pod_cidrs);

struct Plug {
  Owner owner;
  std::vector<IpAddress> gateways;  // of the bridge, one a family
  std::string host_interface;
  std::string netns_path;
  int bridge = 0;
  std::string bridge_name;
  std::uint32_t mtu = 1500;
  bool guarded = false;
  Bandwidth bandwidth;
};

// Connects a pod. Leaves nothing behind when it fails.
Result<void> plug(const Plug& plug);
// Whether the namespace holds the address on eth0 and the host's end is there.
bool plugged(const Plug& plug);
// Whether packets pass the host's end of a pair. A bridge port forwards nothing until the kernel
// has noticed that its link is there, which it does in its own time.
bool passes(const std::string& host_interface);
// Whether the pod's IPv6 address and its gateway's are in use. The kernel takes a moment for that,
// and neither would find the other before: who asks too early waits for a second.
bool settled(const Plug& plug);
Result<void> unplug(const Plug& plug);

}  // namespace skiff::network
