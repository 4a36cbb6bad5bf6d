// Decides which ports of the nodes serve each listener, so that no Gateway gets another's traffic
// (docs/decisions/0016-ingress-proxy.md). Pure.
//
// A listener gets the port of its spec, its shared port, unless another Gateway has that port for
// an overlapping hostname or another protocol. A Gateway that lacks a shared port gets own ports,
// which serve nothing else, and a Service that leads to them.
//
// The controller records both in the conditions of each listener, where the authors of Gateways
// cannot change them. What is recorded takes precedence over all other requests, except that
// namespaces share the own ports: once all are taken, the one with the most loses those of its
// newest Gateways. Another Gateway gets such a port only after the loser's record is gone, so that
// the loser's Service no longer leads to it.
#pragma once

#include "config/gateway_listeners.hpp"
#include "config/plan.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::ingress {

inline constexpr const char* kSharedPortCondition = "skiff.io/SharedPort";
inline constexpr const char* kOwnPortCondition = "skiff.io/OwnPort";

// The recorded ports in the status of a Gateway or a ListenerSet, only for comparison.
std::vector<std::string> port_records(gatewayv1::GatewayStatus status);

class PortAssigner {
 public:
  PortAssigner(WebPorts web_ports, bool allocates);

  // Call each of these for all Gateways, oldest first, before the next one. They set the listeners'
  // ports, add the conditions that record them, and set the ports in the results.
  void keep_recorded(PlannedGateway& gateway);
  void request(PlannedGateway& gateway);
  void assign(PlannedGateway& gateway);

 private:
  struct SharedPort {
    bool tls = false;
    std::map<std::string, const PlannedGateway*> hosts;  // reversed, so subdomains are adjacent
  };

  // Returns why the listener cannot have its shared port, or "" if it now has it.
  std::string claim_shared_port(PlannedListener& l);
  // Adds `port` to the Gateway's own ports, without a number, if its namespace may have another.
  void acquire_own_port(PlannedGateway& gateway, std::uint16_t port);
  bool take_number(std::uint16_t own);
  // Returns 0 if no number is free.
  std::uint16_t allocate_number(const PlannedGateway& gateway);

  WebPorts web_ports_;
  bool allocates_;
  std::map<std::uint16_t, SharedPort> shared_;
  std::set<std::uint16_t> own_;  // numbers that are recorded, allocated or reserved
  Shares own_shares_;            // by namespace
  std::vector<Shares::Lease> leases_;
  // The Gateways and ports that each namespace has leases for. The last one is lost first.
  std::map<std::string, std::vector<std::pair<PlannedGateway*, std::uint16_t>>> holders_;
};

}  // namespace skiff::ingress
