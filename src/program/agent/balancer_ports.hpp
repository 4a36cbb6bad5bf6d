// Reserves the ports of the LoadBalancer Services that have an address on this node, so that the
// scheduler places no pod with such a host port here.
#pragma once

#include <memory>
#include <string>

#include "skiff/api/controller/controller.hpp"

namespace skiff::agent {

std::unique_ptr<controllers::Controller> make_balancer_ports(controllers::Context context,
                                                             std::string node_name);

}  // namespace skiff::agent
