// The node's name and labels.
#pragma once

#include "skiff/program/daemon/options.hpp"

namespace skiff::daemon {

// The host name, changed into a valid node name.
std::string default_node_name();

// Fails with bad_request if the API server would reject a Node with this name and these labels.
Result<void> check_node_metadata(const ServerOptions& options);

}  // namespace skiff::daemon
