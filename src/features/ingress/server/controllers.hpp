// The controllers that run on the leader. They maintain the built-in classes and write statuses;
// the nodes serve the traffic.
#pragma once

#include <memory>

#include "skiff/api/controller/controller.hpp"

namespace skiff::ingress {

std::unique_ptr<controllers::Controller> make_ingress_controller(controllers::Context context);
std::unique_ptr<controllers::Controller> make_gateway_controller(controllers::Context context);

}  // namespace skiff::ingress
