// Evaluates ReferenceGrants (Gateway API reference). Shared by the Ingress proxy and the Node
// authorizer. Pure.
#pragma once

#include <algorithm>
#include <string_view>

#include "skiff/features/ingress/api_types.hpp"

namespace skiff::ingress {

struct GrantedObject {
  std::string_view group;  // "" for core
  std::string_view kind;
  std::string_view ns;
  std::string_view name;  // not used for the referring object
};

// Whether the ReferenceGrant `grant` lets `from` refer to `to`.
inline bool grants_reference(gatewayv1::ReferenceGrant grant, GrantedObject from,
                             GrantedObject to) {
  const auto is_source = [&](gatewayv1::ReferenceGrantFrom entry) {
    return entry.group() == from.group && entry.kind() == from.kind &&
           entry.namespace_() == from.ns;
  };
  const auto is_target = [&](gatewayv1::ReferenceGrantTo entry) {
    return entry.group() == to.group && entry.kind() == to.kind &&
           (entry.name().empty() || entry.name() == to.name);
  };
  const auto spec = grant.spec();
  return grant.ns() == to.ns && std::ranges::any_of(spec.from(), is_source) &&
         std::ranges::any_of(spec.to(), is_target);
}

}  // namespace skiff::ingress
