// The system calls of the pod network, each a synchronous step for env.blocking.
#pragma once

#include <string>
#include <vector>

#include "addresses.hpp"
#include "anti_spoofing.hpp"
#include "route_plan.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/nft_drift.hpp"
#include "skiff/node/network/network.hpp"

namespace skiff::network {

Result<KernelState> read_kernel_state(netlink::Route& route);
// Makes the network addresses of this node's pod CIDRs the only ones of a tunnel link. Masqueraded
// packets get them as their source, so that the replies return through the tunnel.
Result<void> assign_tunnel_addresses(netlink::Route& route, int link, const Ranges& pod_cidrs);

struct Bridge {
  int index = 0;
  std::uint32_t mtu = 0;
  std::vector<VethOwner> pods;      // attached already
  Result<void> anti_spoofing;       // whether the table of anti_spoofing.hpp was installed
  std::vector<RoutedRange> routed;  // as in the anti-spoofing table
};

// Creates or completes the shared network state, and reconnects the pods. `known` are pods that may
// have lost their veth pair. Deletes skiff's incomplete veth pairs (without alias), so it must not
// overlap with attach_veth().
Result<Bridge> set_up(const Options& options, const Ranges& pod_cidrs, std::vector<Port> known);

// These describe how the kernel's state differs from what set_up() leaves, or return "".
std::string sysctl_drift(const Options& options, const Ranges& pod_cidrs);
Result<std::string> link_drift(const Options& options, const Ranges& pod_cidrs, int bridge);
Result<std::string> table_drift(const Options& options, const Ranges& pod_cidrs,
                                const Bridge& bridge, const std::vector<Port>& ports,
                                nft::Check check);

// What the routes that others have added to the main table mean for this node's pods.
struct HostRoutes {
  std::vector<RoutedRange> routed;
  std::set<IpAddress> gateways;  // those in the pod CIDRs
  std::string conflict;          // see Network::conflicting_route()
};
Result<HostRoutes> read_host_routes(const Options& options, const Ranges& pod_cidrs, int bridge,
                                    const std::vector<Port>& ports);
// Adds a pod's link to kMulticastGroup, or removes it. Fails with not_found if the link is gone.
Result<void> set_link_multicast(const std::string& host_interface, bool allowed);

// Deletes the conntrack entries of UDP flows that left the cluster without being masqueraded. A
// client that keeps sending would never get a reply.
Result<void> delete_unmasqueraded_flows(const Options& options, const Ranges& pod_cidrs);

struct VethConfig {
  VethOwner owner;
  std::vector<IpAddress> gateways;  // the bridge's addresses, one per IP family
  std::string host_interface;
  std::string netns_path;
  int bridge = 0;
  std::string bridge_name;
  std::uint32_t mtu = 1500;
  bool anti_spoofing = false;
  bool multicast = false;
  Bandwidth bandwidth;
};

// Connects a pod. Leaves nothing behind when it fails.
Result<void> attach_veth(const VethConfig& veth);
// Returns whether the pod's eth0 has its address and the host-side veth exists. If so, also updates
// their MTU, which an earlier run may have set differently.
bool adopt_veth(const VethConfig& veth);
// Returns those whose host end is gone although their network namespace still exists.
std::vector<VethConfig> missing_veths(std::vector<VethConfig> veths);
// Returns true once the host-side veth forwards packets. The kernel enables a bridge port
// asynchronously.
bool link_running(const std::string& host_interface);
// Returns true once the IPv6 addresses of the pod and its gateway are usable. Neighbor discovery
// before then fails and costs a one-second delay.
bool ipv6_ready(const VethConfig& veth);
Result<void> detach_veth(const VethConfig& veth);

}  // namespace skiff::network
