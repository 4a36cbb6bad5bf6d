#include "flowcontrol/flow_schema.hpp"

#include <algorithm>

#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/flowcontrol.hpp"
#include "skiff/lib/base/fnv.hpp"

namespace skiff::apiserver {
namespace {

namespace flowcontrolv1 = api::flowcontrolv1;

using api::to_vector;

// Validation ensures that "*" is the only element of its list.
bool matches_or_sole_wildcard(const std::vector<std::string>& list, std::string_view wanted) {
  if (list.size() == 1 && list.front() == "*") return true;
  return std::ranges::find(list, wanted) != list.end();
}

bool covers(const std::string& rule, const std::string& path) {
  if (rule == "*" || rule == path) return true;
  std::string_view prefix = rule;
  if (prefix.ends_with('*')) prefix.remove_suffix(1);
  if (prefix.ends_with('/')) return path.starts_with(prefix);
  return path.starts_with(prefix) && path.size() > prefix.size() && path[prefix.size()] == '/';
}

void add_subject(flowcontrolv1::Subject s, FlowSchema::Subjects& out) {
  using Kind = flowcontrolv1::SubjectKind;
  if (s.kind() == Kind::kUser) out.users.push_back(s.user().name());
  if (s.kind() == Kind::kGroup) out.groups.push_back(s.group().name());
  if (s.kind() != Kind::kServiceAccount) return;
  const auto account = s.service_account();
  out.service_accounts.push_back("system:serviceaccount:" + account.namespace_() + ":" +
                                 (account.name() == "*" ? "" : account.name()));
}

}  // namespace

bool FlowSchema::Subjects::contain(const registry::User& user) const {
  const auto is = [&](const std::string& name) { return name == "*" || name == user.name; };
  if (std::ranges::any_of(users, is)) return true;
  for (const std::string& group : groups) {
    if (group == "*") return true;
    if (std::ranges::find(user.groups, group) != user.groups.end()) return true;
  }
  return std::ranges::any_of(service_accounts, [&](const std::string& account) {
    return account.ends_with(':') ? user.name.starts_with(account) : user.name == account;
  });
}

bool FlowSchema::ResourceRule::matches(const RequestInfo& info) const {
  if (!matches_or_sole_wildcard(verbs, info.verb) || !matches_or_sole_wildcard(groups, info.group))
    return false;
  const bool resource =
      info.subresource.empty()
          ? matches_or_sole_wildcard(resources, info.resource)
          : matches_or_sole_wildcard(resources, info.resource + "/" + info.subresource);
  if (!resource) return false;
  return info.ns.empty() ? cluster_scope : matches_or_sole_wildcard(namespaces, info.ns);
}

bool FlowSchema::PathRule::matches(const RequestInfo& info) const {
  const auto covered = [&](const std::string& rule) { return covers(rule, info.path); };
  return matches_or_sole_wildcard(verbs, info.verb) && std::ranges::any_of(paths, covered);
}

FlowSchema FlowSchema::parse(const api::Value& doc) {
  using Method = flowcontrolv1::FlowDistinguisherMethodType;
  const flowcontrolv1::FlowSchema object(doc);
  const auto spec = object.spec();
  FlowSchema out;
  out.name = object.name();
  out.uid = object.uid();
  out.level = spec.priority_level_configuration().name();
  out.precedence = spec.matching_precedence();
  const Method by = spec.distinguisher_method().type();
  if (by == Method::kByUser) out.distinguisher = Distinguisher::by_user;
  if (by == Method::kByNamespace) out.distinguisher = Distinguisher::by_namespace;
  for (const auto given : spec.rules()) {
    Rule& rule = out.rules.emplace_back();
    for (const auto s : given.subjects()) add_subject(s, rule.subjects);
    for (const auto r : given.resource_rules()) {
      rule.resources.push_back({to_vector(r.verbs()), to_vector(r.api_groups()),
                                to_vector(r.resources()), to_vector(r.namespaces()),
                                r.cluster_scope()});
    }
    for (const auto r : given.non_resource_rules())
      rule.paths.push_back({to_vector(r.verbs()), to_vector(r.non_resource_urls())});
  }
  return out;
}

bool FlowSchema::matches(const registry::User& user, const RequestInfo& info) const {
  const auto fits = [&](const auto& rule) { return rule.matches(info); };
  for (const Rule& rule : rules) {
    if (!rule.subjects.contain(user)) continue;
    if (info.is_resource ? std::ranges::any_of(rule.resources, fits)
                         : std::ranges::any_of(rule.paths, fits)) {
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
