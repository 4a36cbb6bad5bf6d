// The labels of skiff up --labels. They are set through the API, because a kubelet may not give its
// Node every label. `client` outlives the tasks.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/client/http_client.hpp"
#include "skiff/program/cmdutil/local_cluster.hpp"

namespace skiff::localcluster {

// Sets the node labels of `after`, and removes those that only `before` has.
Task<Result<void>> apply_labels(client::HttpClient* client, std::vector<cmdutil::NodeLabel> before,
                                cmdutil::LocalClusterSettings after);

// Sets the cluster's labels on one Node. Retries until that succeeds or the Node is gone.
Task<void> restore_labels(Env env, cmdutil::LocalCluster cluster, client::HttpClient* client,
                          std::string node);

}  // namespace skiff::localcluster
