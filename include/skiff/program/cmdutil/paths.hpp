// Where a machine's server or agent keeps its configuration and its data.
#pragma once

#include <string>

namespace skiff::cmdutil {

inline constexpr const char* kInstalledConfig = "/etc/skiff.yaml";
// The administrator's kubeconfig in a hardened installation. The one in the control plane's data
// directory must not be used, because the control plane could add a command to it.
// Other servers write it for --write-kubeconfig-mode.
inline constexpr const char* kHardenedKubeconfig = "/etc/skiff.kubeconfig";

// The data directory used when none is given.
std::string default_data_dir();
// The data directory in the installed configuration, or the default if there is none or it cannot
// be read. Blocks.
std::string installed_data_dir();

// Returns the absolute path without "." and ".." parts or a trailing slash.
std::string normal_path(const std::string& path);

// Follows symbolic links. False also if that cannot be found out. Blocks.
bool path_exists(const std::string& path);

}  // namespace skiff::cmdutil
