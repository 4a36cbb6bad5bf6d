// Configures the registry of a server.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::server {

// The settings that follow from the flags and the features. Blocks.
Result<registry::Options> registry_options_of(const daemon::ServerOptions& options);

}  // namespace skiff::server
