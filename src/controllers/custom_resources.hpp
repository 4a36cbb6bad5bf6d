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

// What an established definition serves, in one of its served versions; empty for any other.
std::optional<CustomResource> custom_resource(const Value& definition);

// The names that the other definitions of a group have taken.
struct TakenNames {
  std::set<std::string, std::less<>> resources;  // plural, singular and short names
  std::set<std::string, std::less<>> kinds;      // kinds and list kinds
  void add(const Value& definition);
};

// Which of the names a definition asks for it gets, and whether it is served.
Value definition_status(const Value& definition, const TakenNames& taken, WallTime now);

}  // namespace skiff::controllers
