// Decides which ports of the nodes serve each listener, so that no Gateway gets another's traffic
// (docs/decisions/0016-ingress-proxy.md). Pure.
//
// A listener gets the port of its spec, its shared port, unless another Gateway has that port for
// an overlapping hostname or another protocol. A Gateway that lacks a shared port gets own ports,
// which serve nothing else, and a Service that leads to them.
//
// The controller records both in the conditions of each listener, where the authors of Gateways
// cannot change them. What is recorded takes precedence over all other requests.
#pragma once

#include "config/gateway_listeners.hpp"
#include "config/plan.hpp"

namespace skiff::ingress {

inline constexpr const char* kSharedPortCondition = "skiff.io/SharedPort";
inline constexpr const char* kOwnPortCondition = "skiff.io/OwnPort";

// The recorded ports in the status of a Gateway or a ListenerSet, only for comparison.
std::vector<std::string> port_records(gatewayv1::GatewayStatus status);

class PortAssigner {
 public:
  PortAssigner(WebPorts web_ports, bool allocates) : web_ports_(web_ports), allocates_(allocates) {}

  // Call keep_recorded() for all Gateways, oldest first, and then assign() for all of them. These
  // set the listeners' ports, add the conditions that record them, and set the ports in the
  // results.
  void keep_recorded(PlannedGateway& gateway);
  void assign(PlannedGateway& gateway);

 private:
  struct SharedPort {
    bool tls = false;
    std::map<std::string, const PlannedGateway*> hosts;  // reversed, so subdomains are adjacent
  };

  // Returns why the listener cannot have its shared port, or "" if it now has it.
  std::string claim_shared_port(PlannedListener& l);
  bool take_own_port(PlannedGateway& gateway, std::uint16_t port, std::uint16_t own);
  void allocate_own_port(PlannedGateway& gateway, std::uint16_t port);

  WebPorts web_ports_;
  bool allocates_;
  std::map<std::uint16_t, SharedPort> shared_;
  std::set<std::uint16_t> own_;
  std::map<std::string, std::size_t> own_by_namespace_;
};

}  // namespace skiff::ingress
