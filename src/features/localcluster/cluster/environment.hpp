// The environment of a local cluster's processes. The supervisor gets that of the user's shell,
// which may have credentials. The nodes descend from it and can read their parent's memory, so it
// takes that environment from a descriptor, after it has forked the namespace init.
#pragma once

#include <string>
#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::localcluster {

// In the cluster's directory: the proxy of the last start that had one, which may have a password.
inline constexpr const char* kProxyFile = "proxy.env";

struct ClusterEnvironment {
  std::vector<std::string> of_nodes;  // "NAME=VALUE"; start the supervisor with these
  UniqueFd of_supervisor;             // inherited by new programs
};

// From this process's environment. Saves its proxy, or else uses the saved one. Blocks.
Result<ClusterEnvironment> cluster_environment(const LocalCluster& cluster);

// Sets the variables of ClusterEnvironment::of_supervisor. Call before the first thread starts.
Result<void> adopt_environment(UniqueFd variables);

}  // namespace skiff::localcluster
