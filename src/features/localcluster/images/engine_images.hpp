// Gives a local cluster the images that the user's Docker or Podman has. Before a container first
// starts, its node asks the supervisor, which imports the image unless the cluster has it already,
// or the user has fixed its tag. See docs/decisions/0098-image-cache.md.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "images/host_session.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/keyed_mutex.hpp"
#include "skiff/node/runtime/image_cache.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/program/commands/container_engines.hpp"

namespace skiff::localcluster {

// On the socket of ImageHost: GET with ?image=NAME. The status is 200
// once the cluster has the image that it should run, and the body names the engine if one has just
// supplied it. Otherwise the body has the cause, and the status is 409 for an image of another
// platform, 504 if an engine does not respond, and 500 if the import has failed.
inline constexpr const char* kEngineImagesPath = "/engine-images";

struct EngineImage {
  commands::ContainerEngine engine;
  uid_t user = 0;  // who runs the engine
  std::string id;  // "sha256:HEX"; of the configuration, or with containerd's store, the manifest
  WallTime created{};
  std::string platform;  // "OS/ARCHITECTURE"; "" if the engine does not say
};

class EngineImages {
 public:
  EngineImages(Env env, LocalCluster cluster, std::vector<HostSession> sessions);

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

  // Fails with timeout, without much of a wait, if the engine has hung and still does not respond.
  Task<Result<void>> check_recovered(commands::ContainerEngine engine, std::string key,
                                     std::string name);
  // Returns once the engine neither answers nor adds to `archive`. A large image may take minutes.
  Task<void> wait_for_hang(EngineImage image, std::string archive);
  Task<Result<std::optional<EngineImage>>> inspect(const HostSession* session, std::string program,
                                                   runtime::ImageReference name);
  // The newest image of that name in any engine.
  Task<Result<std::optional<EngineImage>>> find(runtime::ImageReference name);
  // Whether the cluster lacks `image` under this name, and its tag is not fixed. Blocks.
  bool is_wanted(const EngineImage& image, const std::string& name) const;
  Task<http::Response> update(runtime::ImageReference name);
  Task<Result<void>> load(EngineImage image, std::string name);

  Env env_;
  LocalCluster cluster_;
  runtime::ImageCache cache_;
  std::vector<HostSession> sessions_;
  bool sets_owners_;  // the nodes have other users than root
  client::HttpClient* client_ = nullptr;
  Signal started_;
  IsolatedCalls calls_;
  KeyedMutex inspections_;                 // by user, engine and name
  std::map<std::string, Answer> answers_;  // likewise
  std::uint64_t inspection_count_ = 0;
  // By user and engine: its last call has timed out. Calls that nobody waits for clear it.
  std::map<std::string, std::shared_ptr<std::atomic<bool>>> hanging_;
  KeyedMutex loads_;  // by name
};

}  // namespace skiff::localcluster
