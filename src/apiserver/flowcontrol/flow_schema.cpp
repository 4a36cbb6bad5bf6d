#include "flowcontrol/flow_schema.hpp"

#include <algorithm>

#include "skiff/base/fnv.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

std::vector<std::string> strings(const Value& list) {
  std::vector<std::string> out;
  for (const Value& v : list.items()) out.push_back(v.as_string());
  return out;
}

// "*" stands alone in its list: validation sees to that.
bool has(const std::vector<std::string>& list, std::string_view wanted) {
  if (list.size() == 1 && list.front() == "*") return true;
  return std::find(list.begin(), list.end(), wanted) != list.end();
}

bool covers(const std::string& rule, const std::string& path) {
  if (rule == "*" || rule == path) return true;
  std::string_view prefix = rule;
  if (prefix.ends_with('*')) prefix.remove_suffix(1);
  if (prefix.ends_with('/')) return path.starts_with(prefix);
  return path.starts_with(prefix) && path.size() > prefix.size() && path[prefix.size()] == '/';
}

void add_subject(const Value& s, FlowSchema::Subjects& out) {
  const std::string& kind = s["kind"].as_string();
  if (kind == "User") out.users.push_back(s["user"]["name"].as_string());
  if (kind == "Group") out.groups.push_back(s["group"]["name"].as_string());
  if (kind != "ServiceAccount") return;
  const Value& account = s["serviceAccount"];
  const std::string& name = account["name"].as_string();
  out.accounts.push_back("system:serviceaccount:" + account["namespace"].as_string() + ":" +
                         (name == "*" ? "" : name));
}

}  // namespace

bool FlowSchema::Subjects::contain(const registry::User& user) const {
  const auto is = [&](const std::string& name) { return name == "*" || name == user.name; };
  if (std::any_of(users.begin(), users.end(), is)) return true;
  for (const std::string& group : groups) {
    if (group == "*") return true;
    if (std::find(user.groups.begin(), user.groups.end(), group) != user.groups.end()) return true;
  }
  return std::any_of(accounts.begin(), accounts.end(), [&](const std::string& account) {
    return account.ends_with(':') ? user.name.starts_with(account) : user.name == account;
  });
}

bool FlowSchema::ResourceRule::matches(const RequestInfo& info) const {
  if (!has(verbs, info.verb) || !has(groups, info.group)) return false;
  const bool resource = info.subresource.empty()
                            ? has(resources, info.resource)
                            : has(resources, info.resource + "/" + info.subresource);
  if (!resource) return false;
  return info.ns.empty() ? cluster_scope : has(namespaces, info.ns);
}

bool FlowSchema::PathRule::matches(const RequestInfo& info) const {
  const auto covered = [&](const std::string& rule) { return covers(rule, info.path); };
  return has(verbs, info.verb) && std::any_of(paths.begin(), paths.end(), covered);
}

FlowSchema FlowSchema::parse(const Value& doc) {
  FlowSchema out;
  const Value& spec = doc["spec"];
  out.name = doc["metadata"]["name"].as_string();
  out.uid = doc["metadata"]["uid"].as_string();
  out.level = spec["priorityLevelConfiguration"]["name"].as_string();
  out.precedence = spec["matchingPrecedence"].as_int();
  const std::string& by = spec["distinguisherMethod"]["type"].as_string();
  if (by == "ByUser") out.distinguisher = Distinguisher::by_user;
  if (by == "ByNamespace") out.distinguisher = Distinguisher::by_namespace;
  for (const Value& r : spec["rules"].items()) {
    Rule rule;
    for (const Value& s : r["subjects"].items()) add_subject(s, rule.subjects);
    for (const Value& resource : r["resourceRules"].items()) {
      rule.resources.push_back({strings(resource["verbs"]), strings(resource["apiGroups"]),
                                strings(resource["resources"]), strings(resource["namespaces"]),
                                resource["clusterScope"].as_bool()});
    }
    for (const Value& path : r["nonResourceRules"].items()) {
      rule.paths.push_back({strings(path["verbs"]), strings(path["nonResourceURLs"])});
    }
    out.rules.push_back(std::move(rule));
  }
  return out;
}

bool FlowSchema::matches(const registry::User& user, const RequestInfo& info) const {
  const auto fits = [&](const auto& rule) { return rule.matches(info); };
  for (const Rule& rule : rules) {
    if (!rule.subjects.contain(user)) continue;
    if (info.is_resource ? std::any_of(rule.resources.begin(), rule.resources.end(), fits)
                         : std::any_of(rule.paths.begin(), rule.paths.end(), fits)) {
      return true;
    }
  }
  return false;
}

std::uint64_t FlowSchema::flow_of(const registry::User& user, const RequestInfo& info) const {
  const std::uint64_t schema = fnv1a_64(name);
  if (distinguisher == Distinguisher::by_user) return fnv1a_64(user.name, schema);
  if (distinguisher == Distinguisher::by_namespace) return fnv1a_64(info.ns, schema);
  return schema;
}

}  // namespace skiff::apiserver
