// The pure part of the load balancer controller: selects the node addresses for a Service of type
// LoadBalancer. The service proxy handles their traffic.
#pragma once

#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "api_types.hpp"
#include "objects.hpp"
#include "skiff/controlplane/controllers/node_addresses.hpp"
#include "skiff/controlplane/controllers/port_users.hpp"

namespace skiff::controllers {

// The maximum number of addresses to publish. Clients need only a few.
inline constexpr std::size_t kMaxBalancerAddresses = 32;

// Returns true if this controller handles the Service, i.e. a LoadBalancer without a class.
bool wants_balancer(corev1::Service service);

// Returns the ports ("TCP/80", ...), which must be unique because load balancers share the node
// addresses.
std::vector<std::string> balancer_ports(corev1::Service service);

// The owners, by port, of the ports on which skiff's own components listen on a node.
std::map<std::string, std::string> builtin_ports(corev1::Node node);
// Describes one of `ports` that is among them, or returns "".
std::string builtin_conflict(const PortNames& ports, corev1::Node node);
// The address of the host whose ports the nodes of a local cluster share, according to the server's
// node; "" in other clusters.
std::string forwarding_host(std::span<const Ptr<corev1::Node>> nodes);

// Returns true if `a` is older than `b` and so wins a port conflict.
bool is_older(corev1::Service a, corev1::Service b);

// Names the settings that would select the Service's addresses elsewhere, but have no effect here.
std::vector<std::string> ignored_balancer_settings(corev1::Service service,
                                                   std::span<const Ptr<corev1::Node>> nodes);

// Whether a change of a node may change the addresses of load balancers. Either may be unset.
bool affects_balancer_addresses(corev1::Node previous, corev1::Node current);

// If a local cluster forwards any of `ports` from another number, lists the host's numbers for all
// of them, in order, in this element of status.loadBalancer.ingress.
void set_forwarded_ports(Editor<corev1::LoadBalancerIngress> entry,
                         std::span<const ExposedPort> ports,
                         std::span<const Ptr<corev1::Node>> nodes);

// status.loadBalancer. Under externalTrafficPolicy Local only nodes in `with_endpoints` count.
// `host` is the forwarding_host().
Document<corev1::LoadBalancerStatus> balancer_status(corev1::Service service,
                                                     std::span<const Ptr<corev1::Node>> nodes,
                                                     const std::set<std::string>& with_endpoints,
                                                     const std::string& host = "");

}  // namespace skiff::controllers
