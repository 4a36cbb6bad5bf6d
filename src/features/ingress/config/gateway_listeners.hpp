// Evaluates a Gateway's settings and its listeners, including those of its ListenerSets. Pure.
#pragma once

#include <deque>

#include "config/gateway_references.hpp"
#include "config/route.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::ingress {

// The allowedRoutes.namespaces or allowedListeners.namespaces of an object in `own_namespace`.
class NamespaceFilter {
 public:
  NamespaceFilter(gatewayv1::RouteNamespaces spec, std::string own_namespace,
                  const char* default_from);
  bool allows(const std::string& ns, const GatewayInputs& inputs) const;

 private:
  std::string own_namespace_, from_;
  std::optional<api::LabelSelector> selector_;  // if it is valid
};

struct PlannedGateway;

struct PlannedListener {
  enum class State : std::uint8_t {
    rejected,  // it gets no port
    invalid,   // it keeps its ports, which are not opened for it, until its references are valid
    refusing,  // its ports are open, and its routes refuse everything
    serving,
  };

  const PlannedGateway* gateway = nullptr;
  ListenerOwner owner;
  gatewayv1::Listener spec;
  NamespaceFilter route_namespaces;
  State state = State::rejected;
  bool tls = false;
  GatewayListener settings;  // without the port
  std::vector<NamespacedName> certificates, client_ca_bundles;
  ListenerResult result;

  // Ports of the nodes, set by PortAssigner; 0: none.
  std::uint16_t shared_port = 0, own_port = 0;

  // Set while routes are attached.
  const Value* last_route = nullptr;  // that a parentRef has named
  bool allows_last_route = false, matches_last_route_host = false;

  const api::String& host() const { return spec.hostname(); }
  std::uint16_t port() const { return static_cast<std::uint16_t>(spec.port()); }
  bool is_open() const { return state == State::refusing || state == State::serving; }
};

// Not movable, because its listeners point to it.
struct PlannedGateway {
  PlannedGateway(gatewayv1::Gateway gateway, gatewayv1::GatewayClass gateway_class,
                 const GatewayReferences& references);
  PlannedGateway(const PlannedGateway&) = delete;
  PlannedGateway& operator=(const PlannedGateway&) = delete;

  // Adds the listeners of the Gateway or of a ListenerSet, and returns them. An earlier listener
  // wins a conflict.
  std::vector<PlannedListener*> add_listeners(ListenerOwner owner,
                                              const GatewayReferences& references);

  gatewayv1::Gateway object;
  NamespaceFilter listener_set_namespaces;
  // Why no listener is served: the condition Accepted or Programmed.
  std::optional<Condition> rejection;
  Condition refs = resolved_refs();  // of the client certificate for backends
  std::deque<PlannedListener> listeners;
  GatewayResult result;

 private:
  std::optional<Condition> find_conflict(const PlannedListener& l) const;
  void evaluate(PlannedListener& l, const GatewayReferences& references);

  std::map<std::uint16_t, bool> tls_by_port_;
  std::set<std::pair<std::uint16_t, std::string>> hosts_;
};

// Sets the conditions and the listeners in the result of a Gateway or a ListenerSet.
void summarize_gateway(PlannedGateway& gateway, const std::vector<PlannedListener*>& own);
GatewayResult summarize_listener_set(const std::vector<PlannedListener*>& listeners);

}  // namespace skiff::ingress
