// The entries of local clusters in the user's kubeconfig. Under sudo, the user is the one who
// invoked it. All functions block.
#pragma once

#include <string>
#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/program/cmdutil/managed_cluster.hpp"
#include "skiff/program/cmdutil/user_kubeconfig.hpp"

namespace skiff::localcluster {

// Adds the cluster's context to `file` ("": where kubectl would), makes it current, and records
// that in the cluster's settings.
Result<void> merge_kubeconfig(const LocalCluster& cluster, LocalClusterSettings& settings,
                              const std::string& file);
// Reverts that. `server_config` is the cluster's kubeconfig. If its context was current, that of
// another local cluster becomes current, or else none.
Result<void> unmerge_kubeconfig(const AddedContext& added, const api::Value& server_config);

// Fails with already_exists if a new cluster needs a name that entries in `file` already have.
Result<void> check_context_is_free(const LocalClusterSettings& settings, const std::string& file);

// Leaves kubectl without a context, given the contents `config` of the file `path`. Where another
// file of $KUBECONFIG would then choose one, it selects kNoContext, which does not exist.
void select_no_context(api::Value& config, const std::string& path);
inline constexpr const char* kNoContext = "no-context-selected";

// The clusters of `sudo skiff up` that `kubeconfig` refers to; none if the caller is root.
std::vector<cmdutil::RootCluster> root_clusters(const api::Value& kubeconfig);

}  // namespace skiff::localcluster
