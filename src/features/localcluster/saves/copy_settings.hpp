// The settings that a copy of a local cluster takes over from the original. No I/O.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"

namespace skiff::localcluster {

struct CopiedSettings {
  LocalClusterSettings settings;
  std::vector<std::string> omitted;  // flags of the original, without their values
};

// What the file of another tool has set for single nodes, named as in CopiedSettings::omitted.
std::set<std::string> names_of_node_settings(const LocalClusterSettings& settings);

// For a copy beside the original: without the original's host ports, output files and tokens.
CopiedSettings settings_for_clone(const LocalClusterSettings& original);

// For a file: without the files, ports and registry logins of the host. `original` is untrusted.
CopiedSettings portable_settings(const LocalClusterSettings& original);

// For a cluster that starts from a named save: like portable_settings(), but it stays in the image
// cache, and keeps what restricts it. Paths that the original shared remain withheld.
CopiedSettings settings_without_access(const LocalClusterSettings& original);

// Makes the shared folders of the host read-only, and returns those that were not.
std::vector<std::string> protect_host_folders(LocalClusterSettings& settings);

// Leaves out the flags that put new volumes into a folder of the host.
void omit_volume_folders(CopiedSettings& copy);

// Nodes and server flags are those of the save. How the cluster connects to the host stays, and so
// do --node-pod-security and a flag that no longer names the save's path of the host. A clone of
// the save starts from these too.
LocalClusterSettings settings_after_reset(LocalClusterSettings current,
                                          const LocalClusterSettings& saved);

}  // namespace skiff::localcluster
