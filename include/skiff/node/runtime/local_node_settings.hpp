// What the image store does differently on a node of a local cluster. `skiff up` enables it by
// writing local-node.json into the store's directory. The sockets are described in image_host.hpp.
#pragma once

#include "skiff/api/record.hpp"

namespace skiff::runtime {

struct LocalNodeSettings {
  // Another node's store. The images that were imported there are used in place.
  std::string shared_store;
  std::string cache;         // the ImageCache that has the layers; "": the store has them itself
  std::string cache_socket;  // the layer service that writes to `cache`
  std::string host_socket;   // where the next two are served; "": the node pulls by itself
  std::string pull_path;     // leads to the node's HostPuller
  std::string engine_path;   // loads images from the host's Docker or Podman; may be ""

  // All empty if the store at `root` has no such file. Blocks.
  static Result<LocalNodeSettings> read(const std::string& root);
  void json_fields(api::JsonFields& f) {
    f.omit_empty("sharedStore", shared_store);
    f.omit_empty("cache", cache);
    f.omit_empty("cacheSocket", cache_socket);
    f.omit_empty("hostSocket", host_socket);
    f.omit_empty("pullPath", pull_path);
    f.omit_empty("enginePath", engine_path);
  }
};

}  // namespace skiff::runtime
