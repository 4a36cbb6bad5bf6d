// The pure part of the load balancer controller: which Service gets a port.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/controller/node_addresses.hpp"
#include "skiff/api/controller/port_users.hpp"

namespace skiff::controllers {

// Returns true if this controller handles the Service, i.e. a LoadBalancer without a class.
bool wants_balancer(corev1::Service service);

// Returns the ports ("TCP/80", ...), which must be unique because load balancers share the node
// addresses.
std::vector<std::string> balancer_ports(corev1::Service service);

// The owners, by port, of the ports on which skiff's own components listen on a node.
std::map<std::string, std::string> builtin_ports(corev1::Node node);
// Describes one of `ports` that is among them, or returns "".
std::string builtin_conflict(const PortNames& ports, corev1::Node node);

// Returns true if `a` is older than `b` and so wins a port conflict.
bool is_older(corev1::Service a, corev1::Service b);

}  // namespace skiff::controllers
