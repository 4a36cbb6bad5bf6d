// Requests to the image API of a kubelet (kubelet/images/image_api.hpp).
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/api/record.hpp"
#include "skiff/program/commands/cluster_images.hpp"

namespace skiff::commands {

using ImageList = api::ItemList<runtime::Image>;

struct NodeCall {
  http::Method method = http::Method::post;
  std::string path;  // below /images
  http::Query query;
  std::string body = {};
};

// Sends a call to one image store, and returns the list of images in the response. Fails with
// not_found for an unknown image, and with conflict for one that is in use.
using ImageEndpoint = std::function<Task<Result<ImageList>>(NodeCall)>;

// The error that a kubelet has responded with.
Error image_api_error(const http::ClientResponse& response);

// Sends the call through the API server. `client` outlives the task.
Task<Result<ImageList>> call_node(client::HttpClient* client, std::string node, NodeCall call);

// Sends the archive at `path` to a node that cannot read it. Returns the ID to import it by.
Task<Result<std::string>> upload_archive(Env env, client::HttpClient* client, std::string node,
                                         std::string path);

// The stores before the last one may use its images in place.
Task<Result<PruneResult>> prune_images(std::vector<ImageEndpoint> stores, PruneScope scope,
                                       std::set<std::string> kept);

}  // namespace skiff::commands
