// The two services that fill the image stores of a local cluster's nodes. Neither trusts its
// clients. See docs/decisions/0098-image-cache.md.
//
//   node --name, pull secrets--> HostPuller --requests, as the user--> registry
//     |                              |
//     +--imported layers--> layer service <--downloaded layers
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {

// Listens on a Unix socket that only this user can use. Replaces what is at `path`.
Result<UniqueFd> listen_at(const std::string& path);
// For HTTP requests to such a socket.
http::Connector connector_to(std::string path);

// Forks the layer service, which unpacks layers into `cache`, or if that is "", into the image
// store at `store`. It stores a layer only under the digest that its content has. The caller must
// be single-threaded, and PID 1 of a namespace, with which the service ends.
Result<void> start_layer_service(UniqueFd listener, const std::string& store,
                                 const std::string& cache);

struct HostLogins {
  std::vector<RegistryAuth> auths;
  std::string failure = {};  // for the node, if a file or a helper has failed; holds no secret
};

struct PullHost {
  std::string cache;         // the ImageCache for notes and claims
  std::string layer_socket;  // of the layer service that has the node's layers
  // The user's logins for an image. They are tried after the node's credentials.
  std::function<Task<HostLogins>(ImageReference)> logins;
  // The "HOST[:PORT]" at which the host reaches the one that an image or a mirror names.
  std::function<std::string(const std::string&)> locate;
  // For a registry that only the cluster's network reaches, by its URL; null for the others.
  std::function<http::Connector(const http::Url&)> connector;
};

// Pulls for one node, with the code of ImageStore::pull(). It keeps no index: the node gets the
// image's documents, and adds the image to its own. Use only on one strand.
class HostPuller {
 public:
  // `options.root` is a directory for downloads in progress.
  HostPuller(Env env, ImageOptions options, PullHost host);

  void set_options(ImageOptions options);  // for later pulls; `root` stays the same
  // Responds to a POST of the node's image store. The pull ends if that disconnects.
  Task<void> serve(http::Request request, http::Exchange* exchange);
  Task<void> stop();  // before the destructor

 private:
  std::shared_ptr<ImageStore::State> state_;
};

// The configuration of the only image in the archive at `path`. Blocks.
Result<std::string> read_archived_config(const std::string& path);

}  // namespace skiff::runtime
