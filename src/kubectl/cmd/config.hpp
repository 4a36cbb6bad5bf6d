// `kubectl config`, which needs no server.
#pragma once

#include "session.hpp"

namespace skiff::kubectl {

int config_main(const Request& request);

}  // namespace skiff::kubectl
