// What changes in the API objects of a saved cluster before it starts. No I/O.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/features/backup/cluster_state.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"

namespace skiff::localcluster {

// Replaces the cluster directory `from` by `to` in all objects. PersistentVolumes, and DaemonSets
// that mount a kubelet's directory, would otherwise lead to the files of the original.
void relocate_objects(backup::ClusterState& state, const std::string& from, const std::string& to);

// Undoes what skiff up has added to the original, and a new cluster with these conventions would
// lack. What the user has changed since is kept.
void apply_conventions(backup::ClusterState& state, const ClusterConventions& conventions);

// Those of `taints`, each "KEY[=VALUE]:EFFECT", that the Node does not have.
std::vector<std::string> missing_taints(backup::ClusterState& state, const std::string& node,
                                        std::vector<std::string> taints);

// "NAMESPACE/NAME" by UID.
using PodNames = std::map<std::string, std::string>;

// Records that no process of the cluster runs any more: pods are not ready, Leases are free, and
// agents may join again with new keys. Returns the pods that were ready on nodes that will start.
PodNames mark_as_restarted(backup::ClusterState& state, const LocalClusterSettings& settings,
                           WallTime now);

// The host's folders that pods, workloads and PersistentVolumes can write to, each once, as
// "PATH (pod NAMESPACE/NAME)". `directory` is the cluster's own.
std::vector<std::string> host_folders_in_use(backup::ClusterState& state,
                                             const LocalClusterSettings& settings,
                                             const std::string& directory);

// The local-path volumes whose data is not in the cluster's `directory`, as "NAMESPACE/CLAIM
// (PATH)".
std::vector<std::string> volumes_outside(backup::ClusterState& state, const std::string& directory);

// The unfinished pods that the baseline Pod Security level forbids, as "NAMESPACE/NAME".
std::vector<std::string> privileged_pods(backup::ClusterState& state);

}  // namespace skiff::localcluster
