// Helpers for controllers that work with the resources defined by CRDs.
#pragma once

#include <optional>
#include <set>
#include <string>

#include "objects.hpp"

namespace skiff::controllers {

struct CustomResource {
  Ref ref;
  std::string kind;
  bool namespaced = false;
};

// Returns one served version of an established CRD, or nullopt otherwise.
std::optional<CustomResource> custom_resource(const Value& definition);

// The names already accepted for other CRDs of a group.
struct UsedNames {
  std::set<std::string, std::less<>> resources;  // plural, singular and short names
  std::set<std::string, std::less<>> kinds;      // kinds and list kinds
  void add(const Value& definition);
};

// Computes a CRD's accepted names and whether it is established.
Value crd_status(const Value& definition, const UsedNames& taken, WallTime now);

}  // namespace skiff::controllers
