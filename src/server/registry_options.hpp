// Configures the registry of a server.
#pragma once

#include "skiff/process/options.hpp"
#include "skiff/registry/registry.hpp"

namespace skiff::server {

// The settings that follow from the flags and the features. Blocks.
Result<registry::Options> registry_options_of(const process::ServerOptions& options);

}  // namespace skiff::server
