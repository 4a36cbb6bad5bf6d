// On a node of a local cluster, asks its supervisor for the images that the user has built with
// Docker or Podman. The protocol is in features/localcluster/engine_images.hpp.
#pragma once

#include <string>

#include "skiff/node/runtime/images.hpp"
#include "skiff/node/runtime/local_node_settings.hpp"

namespace skiff::kubelet {

class HostImages {
 public:
  // `root_dir` is the kubelet's, which is beside the image store. `images` outlives this.
  HostImages(Env env, runtime::ImageService& images, const std::string& root_dir,
             std::string node_name);

  // Returns once the node has the host's image of this name, if there is one. The result is the
  // name of the engine that it was loaded from, or "" if nothing was loaded.
  Task<Result<std::string>> update(runtime::ImageReference name);

 private:
  Env env_;
  runtime::ImageService& images_;
  std::string node_name_;
  runtime::LocalNodeSettings settings_;
};

}  // namespace skiff::kubelet
