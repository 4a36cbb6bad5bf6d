// The IPAddress and ServiceCIDR controllers.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_ip_address_controller(Context context, const Options& options);
std::unique_ptr<Controller> make_service_cidr(Context context, const Options& options);

}  // namespace skiff::controllers
