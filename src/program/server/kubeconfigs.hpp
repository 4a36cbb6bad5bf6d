// The administrator's kubeconfig in the data directory, and its copy for --write-kubeconfig.
#pragma once

#include "skiff/program/server/options.hpp"

namespace skiff::server {

// Puts the credentials of the kubeconfig `text` into both. What people have added to them stays,
// and the versions that it replaces are kept. Blocks.
Result<void> write_kubeconfigs(const ServerOptions& options, const std::string& text);

}  // namespace skiff::server
