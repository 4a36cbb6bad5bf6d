// Gives a local cluster the images that the user builds with Docker or Podman. Before a container
// starts, its node asks the supervisor, which imports the image as `skiff image load` does if the
// cluster lacks it or has an older one. See docs/decisions/0098-image-cache.md.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "host_session.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/keyed_mutex.hpp"
#include "skiff/lib/base/lru_map.hpp"
#include "skiff/node/runtime/image_cache.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/program/cmdutil/local_cluster.hpp"
#include "skiff/program/commands/container_engines.hpp"

namespace skiff::localcluster {

// On the registry's port, with the token of RegistryLogins: GET with ?image=NAME&node=NODE&has=ID,
// where ID is that of the node's image of this name, or empty. The status is 200 once the node has
// the image that it should run, and the body names the engine if one has supplied it.
inline constexpr const char* kEngineImagesPath = "/engine-images";

struct EngineImage {
  commands::ContainerEngine engine;
  uid_t user = 0;  // who runs the engine
  std::string id;  // "sha256:HEX"; of the configuration, or with containerd's store, the manifest
  WallTime created{};
  bool built = false;  // as far as the engine tells; otherwise, it was pulled
};

class EngineImages {
 public:
  EngineImages(Env env, cmdutil::LocalCluster cluster, std::vector<HostSession> sessions);

  // `client` is that of the cluster's API, and outlives this. Requests wait for it.
  void start(client::HttpClient& client);
  Task<http::Response> respond(const http::Request* request);

 private:
  // What one engine last said about one name.
  struct Answer {
    std::uint64_t number = 0;            // inspection_count_ when it was asked
    std::optional<std::string> version;  // engine_version() from before that, if the answer lasts
    Result<std::optional<EngineImage>> image;
  };

  Task<Result<std::optional<EngineImage>>> inspect(const HostSession* session, std::string program,
                                                   runtime::ImageReference name);
  // The newest image of that name in any engine.
  Task<Result<std::optional<EngineImage>>> find(runtime::ImageReference name);
  // Returns the name of the engine, or "" if the node's image is to stay.
  Task<Result<std::string>> update(const http::Query* query);
  Task<Result<void>> load(EngineImage image, std::string name);

  Env env_;
  cmdutil::LocalCluster cluster_;
  runtime::ImageCache cache_;
  std::vector<HostSession> sessions_;
  bool sets_owners_;  // the nodes have other users than root
  client::HttpClient* client_ = nullptr;
  Signal started_;
  IsolatedCalls calls_;
  KeyedMutex inspections_;                 // by user, engine and name
  std::map<std::string, Answer> answers_;  // likewise
  std::uint64_t inspection_count_ = 0;
  KeyedMutex loads_;  // by name
  std::uint64_t load_count_ = 0;
  // By name, the engine's ID of the image that was loaded last, and load_count_ afterwards. Only
  // requests that have waited for that load need it.
  LruMap<std::pair<std::string, std::uint64_t>> last_loads_{256};
};

}  // namespace skiff::localcluster
