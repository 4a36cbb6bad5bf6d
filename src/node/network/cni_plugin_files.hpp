// The files of the built-in network's CNI plugin. All functions block.
#pragma once

#include "skiff/node/network/cni_plugin.hpp"

namespace skiff::network {

// Whether the plugin's configuration exists and names this socket.
bool has_plugin_config(const std::string& config_dir, const std::string& socket);

// Writes the program and the configuration where they are missing or outdated. Plugins that others
// have appended to the configuration stay.
Result<void> install_plugin(const PluginOptions& options);

}  // namespace skiff::network
