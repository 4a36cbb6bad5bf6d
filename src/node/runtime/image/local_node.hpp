// What the image store does differently on a node of a local cluster. `skiff up` enables it by
// writing local-node.json into the store's directory:
//
//   {"sharedStore": DIRECTORY, "loopbackHost": HOST, "loginsUrl": URL, "loginsToken": TOKEN}
//
// The images that were imported into the shared store, which another node owns, are used in place,
// so a cluster stores each of them once. Registries on the loopback interface are reached at HOST.
// URL serves the user's registry logins, as a list of documents like Docker's config.json.
#pragma once

#include <optional>
#include <string>

#include "image/index.hpp"

namespace skiff::runtime {

struct LocalNodeSettings {
  std::string shared_store;
  std::string loopback_host;
  std::string logins_url;
  std::string logins_token;

  // All empty if the store at `root` has no such file. Blocks.
  static Result<LocalNodeSettings> read(const std::string& root);
};

// The imported images of a shared store.
struct SharedImages {
  std::string version;  // changes when the store's index does
  ImageIndex index;

  // Returns nullopt if the index is still at `version`. Blocks.
  static Result<std::optional<SharedImages>> read(const std::string& root,
                                                  const std::string& version);
};

}  // namespace skiff::runtime
