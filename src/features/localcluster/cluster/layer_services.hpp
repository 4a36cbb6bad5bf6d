// Where the layer services of a local cluster run (skiff/node/runtime/image_host.hpp). That of the
// image cache is outside the nodes, which cannot write there. A node that keeps its own layers has
// one inside, so that no link in its store can lead to the host's files. All functions block.
#pragma once

#include <map>
#include <string>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::localcluster {

// Has the sockets and the downloads while the cluster runs. Nodes can only read it.
std::string pulls_directory(const LocalCluster& cluster);

// That of the service which has the layers of node `number`.
std::string layer_socket(const LocalCluster& cluster, const LocalClusterSettings& settings,
                         int number);

// For the namespace init. Does nothing if the cluster has no cache.
Result<void> start_cache_service(const LocalCluster& cluster);

// Tells whether the image cache was deleted or replaced, which nodes need a restart to follow.
class CacheWatch {
 public:
  // Creates the cache if necessary.
  static Result<CacheWatch> open(const LocalCluster& cluster);
  bool is_lost() const;

 private:
  std::map<std::string, UniqueFd> directories_;  // by path; being open, they keep their inodes
};

// The parts of the cache that nodes get.
inline constexpr const char* kSharedCacheParts[] = {"/layers", "/checksums"};

}  // namespace skiff::localcluster
