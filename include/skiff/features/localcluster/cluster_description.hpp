// How another feature describes, creates and deletes local clusters. All functions block.
#pragma once

#include <cstdio>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/version.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::localcluster {

struct ClusterDescription {
  std::string name;
  // Only nodes, labels, address, share_home, server_flags, node_settings and conventions are used.
  LocalClusterSettings settings;
  std::optional<std::uint16_t> port;  // of the API server; unset: the first free one
  std::vector<std::string> warnings;  // one line each, printed before the cluster starts
  bool lists_nodes = true;            // false: the number of nodes is a default
  bool chooses_ranges = true;         // false: the pod and Service CIDRs are defaults
};

// A Feature that also derives from this class lets `skiff up -f` read the files of another tool.
class ClusterFileFormat {
 public:
  // What the command line has set in place of the file.
  struct Overrides {
    std::optional<std::string> name;
    std::optional<api::Release> release;
  };

  virtual ~ClusterFileFormat() = default;
  virtual bool recognizes(const api::Value& document) const = 0;
  // These take the content of a file that it recognizes, and change nothing on the host.
  // The name is "" if the file has none.
  virtual Result<std::string> cluster_name(std::string_view text) const = 0;
  virtual Result<ClusterDescription> describe(std::string_view text,
                                              const Overrides& overrides) const = 0;
};

// Acts as `skiff up --kubeconfig KUBECONFIG` ("": without that flag), but fails with already_exists
// if the cluster exists. `wait` can only extend the usual wait for the nodes. Prints the result and
// the next steps to `output`, and warnings to standard error.
Result<void> create_cluster(ClusterDescription description, const std::string& kubeconfig,
                            Duration wait, std::FILE* output);

// The URL of the API server on the first node, which containers and the pods of other clusters
// reach. Fails unless the cluster runs, and has a network or a route from the host.
Result<std::string> node_api_url(const LocalCluster& cluster);

// Stops the cluster, and deletes its files and its kubeconfig entries without asking. Under sudo,
// fails with forbidden for a cluster of the invoking user.
Result<void> delete_cluster(const LocalCluster& cluster);

}  // namespace skiff::localcluster
