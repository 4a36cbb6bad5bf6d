// The input and the result of an authorization check.
#pragma once

#include <compare>
#include <string>

#include "skiff/registry/registry.hpp"

namespace skiff::apiserver {

using registry::User;

struct Attributes {
  std::string verb;
  bool is_resource = true;
  std::string group;
  std::string resource;
  std::string subresource;
  std::string ns;
  std::string name;
  std::string path;
  std::string node_name;  // that a list or watch asks for with a selector

  // Narrows a list or watch to one object or node, based on its selectors. A Namespace is also
  // treated as being in itself.
  void narrow(std::string_view label_selector, std::string_view field_selector);

  auto operator<=>(const Attributes&) const = default;
};

enum class Decision : std::uint8_t { no_opinion, allow, deny };

struct Authorization {
  Decision decision = Decision::no_opinion;
  std::string reason;  // may be empty

  bool allowed() const { return decision == Decision::allow; }
};

// `pods is forbidden: User "x" cannot list resource "pods" in API group "" in the namespace "y"`
Error forbidden_error(const User& user, const Attributes& a);

}  // namespace skiff::apiserver
