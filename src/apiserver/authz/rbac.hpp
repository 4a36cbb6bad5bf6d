// The RBAC authorizer ("Using RBAC Authorization"). Rules are compiled from roles and bindings, and
// refreshed from the store on demand. Nodes have the system:node role, limited to objects related
// to them.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "authz/node_authorizer.hpp"
#include "skiff/registry/registry.hpp"
#include "store_mirror.hpp"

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
  std::string node_name;  // from the field selector of a list or watch

  // Narrows a list or watch to one object or node, based on its selectors. A Namespace is also
  // treated as being in itself.
  void narrow(std::string_view label_selector, std::string_view field_selector);
};

struct PolicyRule {
  std::vector<std::string> verbs;
  std::vector<std::string> groups;
  std::vector<std::string> resources;
  std::vector<std::string> names;
  std::vector<std::string> urls;

  static std::vector<PolicyRule> parse(const api::Value& rules);
  bool allows(const Attributes& a) const;
  // Whether every single thing `other` allows is allowed by one of `owned`.
  static bool covered(const PolicyRule& other, const std::vector<const PolicyRule*>& owned);
};

class Authorizer {
 public:
  static constexpr std::string_view kRules = "/rbac.authorization.k8s.io/";  // their keys

  explicit Authorizer(store::Store& store) : nodes_(store), rules_(store, kRules) {}

  bool allows(const User& user, const Attributes& a);
  // Every rule that applies to `user` in `ns` ("" for cluster scope only).
  std::vector<const PolicyRule*> rules_for(const User& user, const std::string& ns);
  // The rules of a role, or null.
  const std::vector<PolicyRule>* role(bool cluster, const std::string& ns, const std::string& name);
  // Privilege escalation prevention: fails with forbidden if `doc`, a Role, ClusterRole or binding,
  // grants permissions that the user lacks.
  Result<void> check_escalation(const User& user, const api::Resource& resource,
                                const std::string& ns, const api::Value& doc);

  // `pods is forbidden: User "x" cannot list resource "pods" in API group "" in the namespace "y"`
  static Error refusal(const User& user, const Attributes& a);

 private:
  struct Binding {
    std::string ns;  // "" for ClusterRoleBindings
    bool cluster_role = true;
    std::string role;
    std::vector<std::string> subjects;  // "User:x", "Group:y"
  };
  void refresh();
  void apply(const store::Item& item, bool erased);
  bool allows_node(const std::string& node, const Attributes& a);
  template <class F>
  void visit(const User& user, const std::string& ns, F&& each);

  NodeAccess nodes_;
  Followed rules_;
  std::unordered_map<std::string, std::vector<PolicyRule>> roles_;  // by store key
  std::unordered_map<std::string, Binding> bindings_;               // by store key
  std::unordered_map<std::string, std::set<std::string>> by_subject_;
};

}  // namespace skiff::apiserver
