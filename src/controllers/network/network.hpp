// The controllers of Service addresses.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_service_address(Context context, const Options& options);
std::unique_ptr<Controller> make_service_cidr(Context context, const Options& options);

}  // namespace skiff::controllers
