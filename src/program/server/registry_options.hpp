// Configures the registry of a server.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/program/daemon/node_options.hpp"

namespace skiff::server {

// The settings that follow from the node's options and the features.
registry::Options registry_options_of(const daemon::NodeOptions& options);

}  // namespace skiff::server
