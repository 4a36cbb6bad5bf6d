// The settings that a copy of a local cluster takes over from the original. No I/O.
#pragma once

#include <string>
#include <vector>

#include "skiff/cli/local_cluster.hpp"

namespace skiff::localcluster {

struct CopiedSettings {
  cli::LocalClusterSettings settings;
  std::vector<std::string> omitted;  // flags of the original, without their values
};

// For a copy beside the original: without the original's host ports, output files and tokens.
CopiedSettings settings_for_clone(const cli::LocalClusterSettings& original);

// For a file: without the files, ports and registry logins of the host. `original` is untrusted.
CopiedSettings portable_settings(const cli::LocalClusterSettings& original);

// Nodes and server flags are those of the save. How the cluster connects to the host stays.
cli::LocalClusterSettings settings_after_reset(cli::LocalClusterSettings current,
                                               const cli::LocalClusterSettings& saved);

}  // namespace skiff::localcluster
