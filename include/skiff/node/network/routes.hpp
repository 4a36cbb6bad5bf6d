// Routes to the pod CIDRs of other nodes. If a node's address of the same family is a neighbor on
// an Ethernet-like link, it is the next hop. Otherwise traffic goes through a VXLAN tunnel (UDP
// port 8472), created on demand, to one of the node's addresses.
//
// A node's addresses are its internal IPs. A server that has detected its node IP also publishes
// the addresses of its other links, and an agent that has joined through one of them uses that.
//
// With WireGuard, the whole cluster CIDR is routed to one link (UDP port 51820) instead. Its peers
// are the nodes that publish a public key in an annotation. Packets for other nodes are dropped,
// never sent unencrypted. The private key exists only in the kernel and changes on each boot.
//
// The routes have a dedicated protocol number ("proto 83" in `ip route`), so foreign routes are
// never touched and those of an earlier run are reconciled. They remain when skiff stops, so pod
// traffic continues. They are resynced when a Node or the host's addresses or routes change, which
// restores deleted routes.
//
// Use only on the node's strand; netlink runs in env.blocking.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "skiff/api/client/informer.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/wellknown/node_metadata.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/ranges.hpp"
#include "skiff/node/network/underlay.hpp"

namespace skiff::network {

inline constexpr std::uint8_t kRouteProtocol = 83;
inline constexpr std::uint16_t kVxlanPort = 8472;  // the default of Linux and flannel
inline constexpr std::uint16_t kWireGuardPort = 51820;
inline constexpr const char* kKeyAnnotation = wellknown::kWireGuardKey;
// Of Nodes; comma-separated.
inline constexpr const char* kOtherAddressesAnnotation = "skiff.io/other-addresses";

struct RouteOptions {
  std::string node_name;
  std::string bridge = "skiff0";         // never used to reach a node
  std::string tunnel = "veth-skiff-vx";  // at most 15 bytes
  netlink::Ranges cluster_cidr;          // pod CIDRs outside it are ignored; empty: accept all
  Underlay underlay;                     // WireGuard needs cluster_cidr
  bool external_ips = false;             // reach nodes at their external IPs, where they have any
  bool publish_other_addresses = false;
  std::vector<netlink::IpAddress> server_addresses;  // at which this node reaches the API
};

using AddressMap = std::map<netlink::IpAddress, netlink::IpAddress>;

// If one of `server_addresses` belongs to `node`, maps the node's other internal and external IPs
// of that family to it. Pure.
AddressMap aliases_of_server(api::corev1::Node node,
                             const std::vector<netlink::IpAddress>& server_addresses);

class RouteController {
 public:
  // Gets the Node informer, so construct before the factory's start(). `client` has this node's
  // identity and must outlive this object.
  RouteController(Env env, client::Client& client, client::InformerFactory& informers,
                  RouteOptions options);
  ~RouteController();

  // Creates the WireGuard link, if enabled. Call before the first pod starts. Errors name what the
  // host lacks.
  Task<Result<void>> open();
  // Spawns the sync tasks, which end when the group is cancelled. *this must outlive the group.
  void start(TaskGroup& group);
  // The error of the latest sync, or "" if that succeeded.
  std::string failure() const;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::network
