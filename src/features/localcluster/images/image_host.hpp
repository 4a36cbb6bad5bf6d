// Serves a local cluster's nodes on a Unix socket: it pulls their images as the user, and loads
// those of Docker and Podman. See docs/decisions/0098-image-cache.md.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "cluster/init_client.hpp"
#include "images/engine_images.hpp"
#include "images/registry_logins.hpp"
#include "skiff/node/runtime/image_host.hpp"
#include "skiff/node/runtime/local_node_settings.hpp"

namespace skiff::localcluster {

class ImageHost final : public http::Handler {
 public:
  // `network` outlives this.
  ImageHost(Env env, LocalCluster cluster, const LocalClusterSettings& settings,
            InitClient& network);

  Result<void> listen();
  void start(client::HttpClient& client) { engines_.start(client); }
  // Call before the node starts. Reads its registry configuration.
  Result<runtime::LocalNodeSettings> add_node(const LocalClusterSettings& settings, int number);
  // Call before the destructor, and after the layer services have ended, for which pulls wait.
  Task<void> stop();

  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  LocalCluster cluster_;
  InitClient& network_;
  BlockingPool blocking_{2};  // downloads must not delay the supervisor's other work
  Env env_;
  bool uses_engines_;
  RegistryLogins logins_;
  EngineImages engines_;
  std::map<std::string, runtime::HostPuller> pullers_;  // by path
  std::optional<http::Server> server_;
};

}  // namespace skiff::localcluster
