// The pure part of the load balancer controller: selects the node addresses for a Service of type
// LoadBalancer. The service proxy handles their traffic.
#pragma once

#include <set>
#include <span>
#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

// Of so many nodes; a client needs a few to choose from, not all.
inline constexpr std::size_t kMaxBalancers = 32;

// Whether this controller is the one to give it addresses: it has no class that names another.
bool wants_balancer(const Value& service);

// "TCP/80", ...: what no two of them can have at once, since they share the nodes' addresses.
std::vector<std::string> balancer_ports(const Value& service);

// Whether `a` came before `b`, and keeps a port that both ask for.
bool came_first(const api::Object& a, const api::Object& b);

// Whether a change of a node may change such a status. Either may be null.
bool moves_addresses(const ObjectPtr& previous, const ObjectPtr& current);

// status.loadBalancer. Under externalTrafficPolicy Local only nodes in `with_endpoints` count.
Value balancer_status(const Value& service, std::span<const ObjectPtr> nodes,
                      const std::set<std::string>& with_endpoints);

}  // namespace skiff::controllers
