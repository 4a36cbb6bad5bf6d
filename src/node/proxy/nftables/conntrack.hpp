// Deletes stale conntrack entries. Otherwise a UDP client that keeps sending would stay pinned to a
// removed endpoint. After the deletion, its next datagram starts a new flow.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "model/services.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::proxy {

// The endpoints of a port, in a set that it may share with other ports.
struct LiveTargets {
  std::shared_ptr<const std::set<Target>> targets;  // may be null
  std::uint16_t port = 0;                           // unless 0, it replaces their ports

  bool empty() const { return !targets || targets->empty(); }
  bool contains(const Target& target) const;
};

// The frontends of one UDP service port and its current endpoints.
struct UdpFrontends {
  std::set<Target> frontends;  // cluster IP, external addresses
  std::uint16_t node_port = 0;
  LiveTargets live;
};

// Finds the changed ports of a flow without a search of all. `changed` must outlive it. Pure.
class StaleFlows {
 public:
  // `local_addresses` lists this host's addresses.
  explicit StaleFlows(const std::vector<UdpFrontends>& changed,
                      std::set<IpAddress> local_addresses = {});
  // Returns true if the flow entered through one of the frontends and leads to none of the
  // endpoints.
  bool contains(const netlink::Flow& flow) const;

 private:
  std::multimap<Target, const LiveTargets*> by_frontend_;
  std::multimap<std::uint16_t, const LiveTargets*> by_node_port_;
  std::set<IpAddress> local_addresses_;
};

// Deletes the stale flows of an IP family and returns their number. Blocking.
Result<std::size_t> delete_stale(netlink::Conntrack& conntrack, bool v6,
                                 const std::vector<UdpFrontends>& changed);

// Resets clients' connections to API servers that have left the Service default/kubernetes. A
// server leaves when it is down, partitioned or stalled; its clients would otherwise wait for
// minutes, or watch without receiving events.
struct ApiServerPort {
  Target frontend;        // the cluster IP
  std::set<Target> live;  // never empty
  bool operator==(const ApiServerPort&) const = default;
};

class ApiServerConnections {
 public:
  explicit ApiServerConnections(Env env) : env_(env) {}

  // Call on the node's strand after each sync, once the rules lead to `port.live`. Failures are
  // logged.
  Task<void> sync(ApiServerPort port);

 private:
  Env env_;
  std::optional<ApiServerPort> known_;
};

}  // namespace skiff::proxy
