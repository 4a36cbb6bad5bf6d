// FlowSchema matching: determines a request's flow and priority level. Pure functions.
#pragma once

#include <string>
#include <vector>

#include "common/request_info.hpp"
#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::apiserver {

struct FlowSchema {
  enum class Distinguisher : std::uint8_t { none, by_user, by_namespace };
  struct Subjects {
    std::vector<std::string> users;   // "*": all
    std::vector<std::string> groups;  // "*": all
    // "system:serviceaccount:NAMESPACE:", followed by the name unless all match.
    std::vector<std::string> service_accounts;
    bool contain(const registry::User& user) const;
  };
  struct ResourceRule {
    std::vector<std::string> verbs;
    std::vector<std::string> groups;
    std::vector<std::string> resources;  // "pods", "pods/log"
    std::vector<std::string> namespaces;
    bool cluster_scope = false;
    bool matches(const RequestInfo& info) const;
  };
  struct PathRule {
    std::vector<std::string> verbs;
    std::vector<std::string> paths;  // "/healthz", "/metrics/*"
    bool matches(const RequestInfo& info) const;
  };
  struct Rule {
    Subjects subjects;
    std::vector<ResourceRule> resources;
    std::vector<PathRule> paths;
  };

  std::string name;
  std::string uid;
  std::string level;  // name of the PriorityLevelConfiguration
  std::int64_t precedence = 1000;
  Distinguisher distinguisher = Distinguisher::none;
  std::vector<Rule> rules;

  static FlowSchema parse(const api::Value& doc);
  bool matches(const registry::User& user, const RequestInfo& info) const;
  // Returns the hash of this schema and the request's flow distinguisher.
  std::uint64_t flow_of(const registry::User& user, const RequestInfo& info) const;
};

}  // namespace skiff::apiserver
