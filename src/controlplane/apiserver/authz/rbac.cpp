#include "authz/rbac.hpp"
#include <unordered_set>

#include "common/request_info.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

namespace rbacv1 = api::rbacv1;

using api::Value;

constexpr std::string_view kPrefix = Rbac::kKeyPrefix;

bool resource_matches(const std::vector<std::string>& list, std::string_view resource,
                      std::string_view subresource) {
  for (const std::string& r : list) {
    if (r == "*") return true;
    std::string_view sub = r;
    const std::string_view main = next_token(sub, '/');
    if (main == resource && sub == subresource) return true;
    if (main == "*" && !subresource.empty() && sub == subresource) return true;  // "*/scale"
  }
  return false;
}

std::string subject_key(rbacv1::Subject subject, const std::string& ns) {
  const auto& kind = subject.kind();
  const auto& name = subject.name();
  if (kind == "ServiceAccount") {
    const auto& own = subject.namespace_();
    return "User:system:serviceaccount:" + (own.empty() ? ns : own) + ":" + name;
  }
  return kind + ":" + name;
}

// `key` is from subject_key().
std::string describe_subject(std::string_view key) {
  constexpr std::string_view kAccount = "User:system:serviceaccount:";
  const bool account = key.starts_with(kAccount);
  if (account) key.remove_prefix(kAccount.size());
  const std::string_view first = next_token(key, ':');
  return account ? fmt::format(R"(ServiceAccount "{}/{}")", key, first)
                 : fmt::format(R"({} "{}")", first, key);
}

// Only cluster-wide bindings grant URLs.
const std::string& scope_of(const Attributes& a SKIFF_LIFETIMEBOUND) {
  static const std::string cluster;
  return a.is_resource ? a.ns : cluster;
}

std::string role_key(bool cluster, const std::string& ns, const std::string& name) {
  std::string key(kPrefix);
  return cluster ? key + "clusterroles/" + name : key + "roles/" + ns + "/" + name;
}

using RuleSets = std::set<std::vector<const PolicyRule*>>;

// Replaces each set by its subsets whose `field` matches each of `values`; false if one is empty.
// Equal subsets are merged, which avoids enumerating the cross product of a rule's fields.
template <class Matches>
bool narrow_rules(RuleSets& sets, std::vector<std::string> PolicyRule::*field,
                  const std::vector<std::string>& values, Matches matches, Budget& comparisons) {
  constexpr std::size_t kSetCost = 16;  // per stored pointer, to bound memory as well
  RuleSets narrowed;
  for (const auto& rules : sets) {
    for (const std::string& value : values) {
      std::vector<const PolicyRule*> subset;
      for (const PolicyRule* rule : rules) {
        if (!comparisons.spend(1 + (rule->*field).size())) return false;
        if (matches(rule->*field, value)) subset.push_back(rule);
      }
      if (subset.empty()) return false;
      if (narrowed.insert(subset).second) comparisons.spend(kSetCost * subset.size());
    }
  }
  sets = std::move(narrowed);
  return true;
}

}  // namespace

std::vector<PolicyRule> PolicyRule::parse(api::ListView<rbacv1::PolicyRule> rules) {
  std::vector<PolicyRule> out;
  for (const auto r : rules) {
    out.push_back({api::to_vector(r.verbs()), api::to_vector(r.api_groups()),
                   api::to_vector(r.resources()), api::to_vector(r.resource_names()),
                   api::to_vector(r.non_resource_urls())});
  }
  return out;
}

bool PolicyRule::allows(const Attributes& a) const {
  if (!matches_or_wildcard(verbs, a.verb)) return false;
  if (!a.is_resource) return url_matches(urls, a.path);
  return matches_or_wildcard(groups, a.group) &&
         resource_matches(resources, a.resource, a.subresource) &&
         (names.empty() || contains(names, a.name));
}

bool PolicyRule::covered(const PolicyRule& other, const std::vector<const PolicyRule*>& owned,
                         Budget& comparisons) {
  if (other.verbs.empty()) return true;
  const auto resource = [](const std::vector<std::string>& list, std::string_view text) {
    const std::string_view main = next_token(text, '/');
    return resource_matches(list, main, text);
  };
  const auto name = [](const std::vector<std::string>& list, std::string_view text) {
    return list.empty() || contains(list, text);
  };
  if (!comparisons.spend(owned.size())) return false;
  std::vector<const PolicyRule*> candidates;
  for (const PolicyRule* rule : owned) {
    if (rule->names.empty() || !other.names.empty()) candidates.push_back(rule);
  }
  RuleSets sets{candidates};
  const auto narrow = [&](auto field, auto matches) {
    return narrow_rules(sets, field, other.*field, matches, comparisons);
  };
  if (!narrow(&PolicyRule::urls, url_matches) || !narrow(&PolicyRule::verbs, matches_or_wildcard))
    return false;
  if (other.resources.empty()) return true;
  sets = RuleSets{candidates};
  return narrow(&PolicyRule::groups, matches_or_wildcard) &&
         narrow(&PolicyRule::resources, resource) &&
         narrow(&PolicyRule::verbs, matches_or_wildcard) && narrow(&PolicyRule::names, name);
}

void Rbac::apply(const store::Item& item, bool erased) {
  const std::string_view rest = std::string_view(item.key).substr(kPrefix.size());
  const std::string_view plural = rest.substr(0, rest.find('/'));
  const bool binding = plural == "rolebindings" || plural == "clusterrolebindings";
  if (binding) {
    if (const auto old = bindings_.find(item.key); old != bindings_.end()) {
      for (const std::string& s : old->second.subjects) {
        auto& keys = by_subject_[s];
        keys.erase(item.key);
        if (keys.empty()) by_subject_.erase(s);
      }
      bindings_.erase(old);
    }
  } else {
    roles_.erase(item.key);
  }
  if (erased) return;
  const auto parsed = registry::parse_item(item);
  if (!parsed) return;
  const Value& doc = *parsed;
  if (!binding) {
    roles_.emplace(item.key, PolicyRule::parse(rbacv1::Role(doc).rules()));
    return;
  }
  const rbacv1::RoleBinding source(doc);  // a ClusterRoleBinding has the same fields
  Binding b;
  b.ns = api::object_meta(doc).namespace_();
  b.name = api::object_meta(doc).name();
  b.cluster_role = source.role_ref().kind() == "ClusterRole";
  b.role = source.role_ref().name();
  for (const auto s : source.subjects()) b.subjects.push_back(subject_key(s, b.ns));
  for (const std::string& s : b.subjects) by_subject_[s].insert(item.key);
  bindings_.emplace(item.key, std::move(b));
}

void Rbac::refresh() {
  const auto clear = [&] {
    roles_.clear();
    bindings_.clear();
    by_subject_.clear();
  };
  mirror_.catch_up(clear, [&](const store::Item& item, bool erased) { apply(item, erased); });
}

template <class F>
void Rbac::visit(const User& user, const std::string& ns, std::string* missing, F&& each) {
  refresh();
  // Groups and bindings may repeat a large role any number of times.
  std::unordered_set<const void*> subjects, cluster_wide, in_namespace;
  constexpr std::size_t kMaxMissing = 8;
  std::vector<std::string> errors;
  const auto visit_subject = [&](const std::string& subject) {
    const auto at = by_subject_.find(subject);
    if (at == by_subject_.end() || !subjects.insert(&*at).second) return true;
    for (const std::string& key : at->second) {
      const Binding& b = bindings_.at(key);
      if (!b.ns.empty() && b.ns != ns) continue;
      const auto found = roles_.find(role_key(b.cluster_role, b.ns, b.role));
      if (found == roles_.end()) {
        if (!missing || errors.size() == kMaxMissing) continue;
        std::string error = fmt::format(R"({}role.rbac.authorization.k8s.io "{}" not found)",
                                        b.cluster_role ? "cluster" : "", b.role);
        if (!contains(errors, error)) errors.push_back(std::move(error));
        continue;
      }
      if (!(b.ns.empty() ? cluster_wide : in_namespace).insert(&*found).second) continue;
      for (const PolicyRule& rule : found->second) {
        if (!each(rule, b, subject)) return false;
      }
    }
    return true;
  };
  if (!visit_subject("User:" + user.name)) return;
  for (const std::string& g : user.groups) {
    if (!visit_subject("Group:" + g)) return;
  }
  if (missing) *missing = errors.size() > 1 ? "[" + join(errors, ", ") + "]" : join(errors, "");
}

bool Rbac::allows(const User& user, const Attributes& a, std::string* missing) {
  bool allowed = false;
  visit(user, scope_of(a), missing,
        [&](const PolicyRule& rule, const Binding&, const std::string&) {
          allowed = rule.allows(a);
          return !allowed;
        });
  return allowed;
}

std::string Rbac::binding_that_allows(const User& user, const Attributes& a) {
  std::string out;
  visit(user, scope_of(a), nullptr,
        [&](const PolicyRule& rule, const Binding& b, const std::string& subject) {
          if (!rule.allows(a)) return true;
          out = fmt::format(R"({}RoleBinding "{}" of {}Role "{}" to {})",
                            b.ns.empty() ? "Cluster" : "",
                            b.ns.empty() ? b.name : b.name + '/' + b.ns,
                            b.cluster_role ? "Cluster" : "", b.role, describe_subject(subject));
          return false;
        });
  return out;
}

std::vector<const PolicyRule*> Rbac::rules_for(const User& user, const std::string& ns,
                                               std::string* missing) {
  std::vector<const PolicyRule*> out;
  visit(user, ns, missing, [&](const PolicyRule& rule, const Binding&, const std::string&) {
    out.push_back(&rule);
    return true;
  });
  return out;
}

const std::vector<PolicyRule>* Rbac::role(bool cluster, const std::string& ns,
                                          const std::string& name) {
  refresh();
  const auto at = roles_.find(role_key(cluster, ns, name));
  return at == roles_.end() ? nullptr : &at->second;
}

}  // namespace skiff::apiserver
