// What the image store does differently on a node of a local cluster. `skiff up` enables it by
// writing local-node.json into the store's directory.
#pragma once

#include "skiff/api/record.hpp"

namespace skiff::runtime {

struct LocalNodeSettings {
  // Another node's store. The images that were imported there are used in place.
  std::string shared_store;
  std::string loopback_host;  // where registries on the loopback interface are reached
  std::string logins_url;     // serves a list of documents like Docker's config.json
  std::string logins_token;
  std::string cache;       // the ImageCache that has the layers; "": the store has them itself
  std::string engine_url;  // loads images from the host's Docker or Podman; takes `logins_token`

  // All empty if the store at `root` has no such file. Blocks.
  static Result<LocalNodeSettings> read(const std::string& root);
  void json_fields(api::JsonFields& f) {
    f("loopbackHost", loopback_host);
    f.omit_empty("loginsUrl", logins_url);
    f.omit_empty("loginsToken", logins_token);
    f.omit_empty("sharedStore", shared_store);
    f.omit_empty("cache", cache);
    f.omit_empty("engineUrl", engine_url);
  }
};

}  // namespace skiff::runtime
