// `kubectl config`, which needs no server.
#pragma once

#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

// The cluster that the flags of `request` and the environment select. Blocks.
Result<cmdutil::ClusterTarget> select_cluster(const Request& request);

// `namespace_given` distinguishes --namespace="" from an absent flag.
Result<int> config_main(const Request& request, bool namespace_given);

}  // namespace skiff::kubectl
