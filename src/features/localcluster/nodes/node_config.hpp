// Turns the flags of `skiff up` into the configuration of each node.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "network/cluster_network.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/node/runtime/local_node_settings.hpp"

namespace skiff::localcluster {

// Returns `stored` with the flags of `args` added or replaced, each as "--NAME=VALUE". Expands
// --config and makes paths absolute, so that the result does not depend on the working directory.
// Fails with bad_request if a flag is unknown or cannot be set in a local cluster.
Result<std::vector<std::string>> merge_server_flags(const std::vector<std::string>& stored,
                                                    const std::vector<std::string>& args);

// Checks the values of a complete list of flags.
Result<void> check_server_flags(const std::vector<std::string>& flags);

struct FlagPath {
  std::string name;  // of the flag, without dashes
  std::string path;
};
// The host paths that the flags name.
Result<std::vector<FlagPath>> paths_in_server_flags(const std::vector<std::string>& flags);

// Prepares the data directory of node `number`, and returns the path of its --config file. Agents
// get the server flags that they also have.
Result<std::string> write_node_config(const LocalCluster& cluster,
                                      const LocalClusterSettings& settings, int number,
                                      const runtime::LocalNodeSettings& images, HostAccess access);

// skiff up --node-size [NODE:]RESOURCE=QUANTITY,...

// Quantities for "cpu" and "memory". A node has all of the host's if one is absent.
using NodeSize = std::map<std::string, api::Quantity>;

// An entry for this node takes precedence over one for all nodes.
NodeSize size_of_node(const LocalClusterSettings& settings, std::int64_t number);

// The limits of a node's cgroup, as far as `layout` can enforce them.
sys::CgroupLimits node_limits(const NodeSize& size, const sys::CgroupLayout& layout);

// The labels of skiff up --labels. They are set through the API, because a kubelet may not give its
// Node every label. `client` outlives the tasks.

// Sets the node labels of `after`, and removes those that only `before` has.
Task<Result<void>> apply_labels(client::HttpClient* client, std::vector<NodeLabel> before,
                                LocalClusterSettings after);

// Sets the cluster's labels on one Node. Retries until that succeeds or the Node is gone.
Task<void> restore_labels(Env env, LocalCluster cluster, client::HttpClient* client,
                          std::string node);

}  // namespace skiff::localcluster
