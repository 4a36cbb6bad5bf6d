// On a node of a local cluster, asks its supervisor for the images of the user's Docker or
// Podman. The protocol is in features/localcluster/images/engine_images.hpp.
#pragma once

#include <functional>
#include <string>

#include "skiff/node/runtime/images.hpp"
#include "skiff/node/runtime/local_node_settings.hpp"

namespace skiff::kubelet {

struct HostUpdate {
  enum class Outcome : std::uint8_t {
    unchanged,  // the node has the host's image already, or the host has none
    loaded,     // `text` names the engine
    unusable,   // in these, `text` says why
    unknown,    // an engine does not respond
    failed,     // the host has an image that the node lacks
  };
  Outcome outcome = Outcome::unchanged;
  std::string text;
};

class HostImages {
 public:
  // `root_dir` is the kubelet's, which is beside the image store. `images` outlives this.
  HostImages(Env env, runtime::ImageService& images, const std::string& root_dir);

  // Returns once the node has the host's image of this name, unless the user has fixed the tag.
  // Calls `on_delay` once if that takes more than a few seconds.
  Task<HostUpdate> update(runtime::ImageReference name, std::function<void()> on_delay);

 private:
  Env env_;
  runtime::ImageService& images_;
  runtime::LocalNodeSettings settings_;
};

}  // namespace skiff::kubelet
