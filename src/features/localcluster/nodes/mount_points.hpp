// Where the user's mounts go in the root file system of a node. All functions block.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"

namespace skiff::localcluster {

// On a node, a symbolic link to the directory `kubelet` in its data directory.
inline constexpr const char* kKubeletLink = "/var/lib/kubelet";

inline constexpr const char* kDevices = "/dev";

// Those of all nodes, and then its own.
std::vector<NodeMount> mounts_of_node(const LocalClusterSettings& settings, std::int64_t number);

// Moves the mounts below kKubeletLink to where the link leads, and behind the other mounts, one of
// which provides `node_directory`. Call it on the host.
void move_into_kubelet_directory(std::vector<NodeMount>& mounts, const std::string& node_directory);

// If `target` is missing from a read-only directory, such as one of the host's system directories,
// covers that directory with a writable one that has the same entries. Call it on the node.
Result<void> allow_mount_point(const std::filesystem::path& target);

// Makes the directory of each node a mount of its own, which stays writable where the rest of the
// cluster's `directory` is not. Call it in the namespace init, whose mounts reach running nodes.
Result<void> mount_node_directories(const std::string& directory);

}  // namespace skiff::localcluster
