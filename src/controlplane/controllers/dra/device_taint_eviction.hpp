// Device taint eviction (KEP-5055): evicts pods that use devices with NoExecute taints.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_device_taint_eviction(Context context, const Options& options);

}  // namespace skiff::controllers
