// `kubectl config`: speaks to no server.
#pragma once

#include "session.hpp"

namespace skiff::kubectl {

int config_main(const Request& request);

}  // namespace skiff::kubectl
