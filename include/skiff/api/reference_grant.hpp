// Evaluates ReferenceGrants (Gateway API reference). Shared by the Ingress proxy and the Node
// authorizer. Pure.
#pragma once

#include <algorithm>
#include <string_view>

#include "skiff/api/object.hpp"

namespace skiff::api {

struct GrantedObject {
  std::string_view group;  // "" for core
  std::string_view kind;
  std::string_view ns;
  std::string_view name;  // not used for the referring object
};

// Whether the ReferenceGrant `grant` lets `from` refer to `to`.
inline bool grants_reference(const Object& grant, GrantedObject from, GrantedObject to) {
  const auto has_kind = [](const Value& entry, GrantedObject object) {
    return entry["group"].as_string() == object.group && entry["kind"].as_string() == object.kind;
  };
  const auto is_source = [&](const Value& entry) {
    return has_kind(entry, from) && entry["namespace"].as_string() == from.ns;
  };
  const auto is_target = [&](const Value& entry) {
    const std::string& name = entry["name"].as_string();
    return has_kind(entry, to) && (name.empty() || name == to.name);
  };
  return grant.ns() == to.ns && std::ranges::any_of(grant["spec"]["from"].items(), is_source) &&
         std::ranges::any_of(grant["spec"]["to"].items(), is_target);
}

}  // namespace skiff::api
