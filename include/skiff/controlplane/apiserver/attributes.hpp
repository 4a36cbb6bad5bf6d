// The input and the result of an authorization check.
#pragma once

#include <compare>
#include <string>

#include "skiff/controlplane/registry/registry.hpp"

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
  // For list, watch and deletecollection: the selectors, and the node that they restrict it to.
  std::string label_selector;
  std::string field_selector;
  std::string node_name;
  std::string version;  // of the API, for authorization webhooks; "": any

  // Records the selectors, and narrows the attributes to one node.
  void set_selectors(std::string_view labels, std::string_view fields);
  // The same for a real request, which its selector also narrows to one name. A Namespace is
  // treated as being in itself. Neither applies to an access review, which gives its own.
  void narrow(std::string_view labels, std::string_view fields);

  auto operator<=>(const Attributes&) const = default;
};

enum class Decision : std::uint8_t { no_opinion, allow, deny };

struct Authorization {
  Decision decision = Decision::no_opinion;
  std::string reason;  // may be empty
  std::string error;   // set if an authorizer has failed, and no later one has decided

  bool allowed() const { return decision == Decision::allow; }
};

// `pods is forbidden: User "x" cannot list resource "pods" in API group "" in the namespace "y"`
Error forbidden_error(const User& user, const Attributes& a);

}  // namespace skiff::apiserver
