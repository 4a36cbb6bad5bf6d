// What a feature can add to the registry besides admission plugins: rules of the default roles, and
// built-in objects that a manifest may replace.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/value.hpp"

namespace skiff::registry {

// A rule of a ClusterRole, as in rbac.authorization.k8s.io/v1. The core group is "".
struct RoleRule {
  std::vector<std::string> verbs;
  std::vector<std::string> api_groups;
  std::vector<std::string> resources;
  std::vector<std::string> resource_names = {};  // empty: all objects
};

// Whether server-side apply takes over the fields of the stored object `live` without conflicts.
// May run on a worker thread, so it must use nothing but its arguments.
using ReplaceableRule = std::function<bool(const api::Resource&, const api::Value& live)>;

struct Extensions {
  struct Role {
    std::string name;
    std::vector<RoleRule> rules;
  };

  // Adds rules to the ClusterRole system:controller:ACCOUNT, which is bound to that ServiceAccount
  // of kube-system. As with all default roles, each start adds the rules that the stored role
  // lacks, and removes none.
  void allow_controller(const std::string& account, std::vector<RoleRule> rules) {
    roles.push_back({"system:controller:" + account, std::move(rules)});
  }
  // Adds rules to system:node, within the limits that the Node authorizer sets for each kind.
  void allow_nodes(std::vector<RoleRule> rules) {
    roles.push_back({"system:node", std::move(rules)});
  }

  std::vector<Role> roles;
  std::vector<ReplaceableRule> replaceable;
};

}  // namespace skiff::registry
