// The images on the nodes of a managed cluster, through the API server.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "skiff/api/client/http_client.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/program/cmdutil/cluster_selector.hpp"

namespace skiff::commands {

enum class ImageSource : std::uint8_t {
  engine,   // an image's name in Docker or Podman, as for `skiff image load`
  archive,  // the path of a file, or "-" for standard input, as for `skiff image import`
};

// Copies images to the nodes of `cluster`, and returns their names. Blocks.
Result<std::vector<std::string>> add_images(const cmdutil::ClusterSelector& cluster,
                                            ImageSource kind, const std::string& source);

// Which images to remove, if no container uses them. Built-in images are never removed.
enum class PruneScope : std::uint8_t {
  replaced,  // those whose last tag has moved to another image
  untagged,  // and the copies of Docker's and Podman's images, which a pod gets again
  all,
};

struct PruneResult {
  std::vector<runtime::Image> removed;
  bool any_in_use = false;  // an image in the scope was kept
};

// `nodes` are the names of all running nodes, with the server last. `client` outlives the task.
// Fails if a node does not respond, because it may use the server's images. `kept` is as from
// cmdutil::ManagedCluster::images_of_pods().
Task<Result<PruneResult>> prune_cluster_images(client::HttpClient* client,
                                               std::vector<std::string> nodes, PruneScope scope,
                                               std::set<std::string> kept);

// Imports the only image of the archive at `path` on the node `server` as `name`, with the origin
// runtime::TagOrigin::host, and returns its ID.
Task<Result<std::string>> import_host_image(client::HttpClient* client, std::string server,
                                            std::string path, std::string name);

}  // namespace skiff::commands
