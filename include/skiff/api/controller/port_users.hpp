// The ports of a node's addresses that Services and pods use, as "TCP/80". Pure.
#pragma once

#include <set>
#include <string>

#include "skiff/api/views/core.hpp"

namespace skiff::controllers {

using PortNames = std::set<std::string>;

// Whether the Service's load balancer, or one of its external IPs, has an address of `node`.
bool has_balancer_address_of(api::corev1::Service service, api::corev1::Node node);
bool has_external_ip_of(api::corev1::Service service, api::corev1::Node node);

// The Service's ports if its load balancer has an address of `node`.
PortNames balancer_ports_on(api::corev1::Service service, api::corev1::Node node);
// Its node ports, and its ports if one of its external IPs is an address of `node`.
PortNames direct_ports_on(api::corev1::Service service, api::corev1::Node node);
// The host ports of a pod that is assigned to a node and has not terminated.
PortNames host_ports_of(api::corev1::Pod pod);

}  // namespace skiff::controllers
