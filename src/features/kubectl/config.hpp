// `kubectl config`, which needs no server.
#pragma once

#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

// `namespace_given` distinguishes --namespace="" from an absent flag.
int config_main(const Request& request, bool namespace_given);

}  // namespace skiff::kubectl
