// Hands the volumes of k3s' local-path-provisioner over to the built-in provisioner. Pure
// functions.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::migrate {

// The PersistentVolume that an entry of k3s' storage directory is for: the provisioner names it
// VOLUME_NAMESPACE_CLAIM.
std::optional<std::string> volume_of_directory(std::string_view name);

struct Volumes {
  struct Copied {
    std::string name;
    std::string node;
  };
  std::vector<Copied> copied;
  std::vector<std::string> in_place;  // "NAME: PATH" of those outside k3s' storage directory
};

// Changes the volumes in the storage directory of k3s to use `storage`/NAME, and changes the
// provisioner of the class local-path.
Volumes adopt_volumes(std::vector<Object>& objects, const std::string& storage);

}  // namespace skiff::migrate
