// Role-based access control ("Using RBAC Authorization"): rules compiled from Roles and bindings,
// updated from the changes in the store before each check.
#pragma once

#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "skiff/api/views/rbac.hpp"
#include "skiff/controlplane/apiserver/attributes.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/storage/store/watches.hpp"

namespace skiff::apiserver {

struct PolicyRule {
  std::vector<std::string> verbs;
  std::vector<std::string> groups;
  std::vector<std::string> resources;
  std::vector<std::string> names;
  std::vector<std::string> urls;

  static std::vector<PolicyRule> parse(api::ListView<api::rbacv1::PolicyRule> rules);
  bool allows(const Attributes& a) const;
  // Whether `owned` allows everything that `other` does. Also false if `comparisons` is exceeded.
  static bool covered(const PolicyRule& other, const std::vector<const PolicyRule*>& owned,
                      Budget& comparisons);
};

// Private to Authorizer, so that no check can bypass the other members of the chain.
class Rbac {
 public:
  static constexpr std::string_view kKeyPrefix = "/rbac.authorization.k8s.io/";  // store key prefix

 private:
  friend class Authorizer;

  explicit Rbac(store::Store& store) : mirror_(store, kKeyPrefix) {}

  // `missing`, if not null, receives an error that names the first few roles which the user's
  // bindings refer to in vain, or "".
  bool allows(const User& user, const Attributes& a, std::string* missing = nullptr);
  std::string binding_that_allows(const User& user, const Attributes& a);
  // Every rule that applies to `user` in `ns` ("" for cluster scope only).
  std::vector<const PolicyRule*> rules_for(const User& user, const std::string& ns,
                                           std::string* missing = nullptr);
  // The rules of a role, or null.
  const std::vector<PolicyRule>* role(bool cluster, const std::string& ns, const std::string& name);

  struct Binding {
    std::string ns;  // "" for ClusterRoleBindings
    std::string name;
    bool cluster_role = true;
    std::string role;
    std::vector<std::string> subjects;  // "User:x", "Group:y"
  };
  void refresh();
  void apply(const store::Item& item, bool erased);
  template <class F>
  void visit(const User& user, const std::string& ns, std::string* missing, F&& each);

  store::Mirror mirror_;
  std::unordered_map<std::string, std::vector<PolicyRule>> roles_;  // by store key
  std::unordered_map<std::string, Binding> bindings_;               // by store key
  std::unordered_map<std::string, std::set<std::string>> by_subject_;
};

}  // namespace skiff::apiserver
