// The images that a node of a local cluster uses in place. See local_node_settings.hpp.
#pragma once

#include <optional>
#include <string>

#include "image/index.hpp"
#include "skiff/node/runtime/local_node_settings.hpp"

namespace skiff::runtime {

// The imported images of a shared store.
struct SharedImages {
  std::string version;  // changes when the store's index does
  ImageIndex index;

  // Returns nullopt if the index is still at `version`. Blocks.
  static Result<std::optional<SharedImages>> read(const std::string& root,
                                                  const std::string& version);
};

}  // namespace skiff::runtime
