// Builds the default RBAC roles and bindings.
#include <map>

#include "bootstrap/bootstrap.hpp"
#include "bootstrap/role_table.hpp"
#include "skiff/api/editors/rbac.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::registry {
namespace {

namespace rbacv1 = api::rbacv1;

// Roles and RoleBindings have a subset of the fields of these kinds, and are edited as such.
using rbacv1::ClusterRole;
using rbacv1::ClusterRoleBinding;

constexpr std::string_view kAutoUpdate = "rbac.authorization.kubernetes.io/autoupdate";
constexpr std::string_view kRbacGroup = "rbac.authorization.k8s.io";
constexpr std::string_view kAggregatePart = "system:aggregate-to-";
constexpr std::string_view kController = "system:controller:";

// The ClusterRoles whose rules a controller aggregates from others.
struct Aggregate {
  std::string_view role;
  std::string_view into;  // the role that aggregates this one
};

constexpr Aggregate kAggregates[] = {{"view", "edit"}, {"edit", "admin"}, {"admin", ""}};

struct Binding {
  std::string_view role;
  std::string_view subject_kind;  // "User", "Group" or "ServiceAccount" (of kube-system)
  std::string_view subject;
  std::string_view ns = "";    // set for a Role
  std::string_view name = "";  // if different from the role's
  api::Release since = api::kOldestRelease;
};

constexpr std::string_view kReader = "extension-apiserver-authentication-reader";
constexpr std::string_view kReaderBinding = "system::extension-apiserver-authentication-reader";
constexpr std::string_view kManagerLockingRole = "system::leader-locking-kube-controller-manager";
constexpr std::string_view kSchedulerLockingRole = "system::leader-locking-kube-scheduler";

// Controllers are not listed: each controller role is bound to the ServiceAccount of the same name.
constexpr Binding kBindings[] = {
    {"cluster-admin", "Group", "system:masters"},
    {"system:discovery", "Group", "system:authenticated"},
    {"system:basic-user", "Group", "system:authenticated"},
    {"system:public-info-viewer", "Group", "system:authenticated"},
    {"system:public-info-viewer", "Group", "system:unauthenticated"},
    {"system:monitoring", "Group", "system:monitoring"},
    {"system:service-account-issuer-discovery", "Group", "system:serviceaccounts"},
    {"system:cluster-trust-bundle-discovery", "Group", "system:serviceaccounts", "", "", {37}},
    {"system:node", "", ""},  // no subjects: the Node authorizer reads this role
    {"system:node-bootstrapper", "Group", "system:bootstrappers"},
    {"system:certificates.k8s.io:certificatesigningrequests:nodeclient", "Group",
     "system:bootstrappers"},
    {"system:certificates.k8s.io:certificatesigningrequests:selfnodeclient", "Group",
     "system:nodes"},
    {"system:node-proxier", "User", "system:kube-proxy"},
    {"system:kube-scheduler", "User", "system:kube-scheduler"},
    {"system:volume-scheduler", "User", "system:kube-scheduler"},
    {"system:kube-controller-manager", "User", "system:kube-controller-manager"},
    {"system:kubelet-api-admin", "User", "kube-apiserver-kubelet-client"},
    {"system:kube-dns", "ServiceAccount", "kube-dns"},
    {"system:cluster-info-viewer", "Group", "system:authenticated", "kube-public"},
    {kReader, "User", "system:kube-controller-manager", "kube-system", kReaderBinding},
    {kReader, "User", "system:kube-scheduler", "kube-system", kReaderBinding},
    {kManagerLockingRole, "User", "system:kube-controller-manager", "kube-system"},
    {kManagerLockingRole, "ServiceAccount", "kube-controller-manager", "kube-system"},
    {kSchedulerLockingRole, "User", "system:kube-scheduler", "kube-system"},
    {kSchedulerLockingRole, "ServiceAccount", "kube-scheduler", "kube-system"},
};

std::vector<std::string> rule_values(std::string_view list) {
  std::vector<std::string> out;
  while (!list.empty()) {
    const std::string_view one = next_token(list, ',');
    out.emplace_back(one == "core" ? "" : one);
  }
  return out;
}

void parse_rule(std::string_view line, api::Editor<rbacv1::PolicyRule> rule) {
  rule.set_verbs(rule_values(next_token(line, ' ')));
  if (line.find(' ') == std::string_view::npos) {
    rule.set_non_resource_urls(rule_values(line));
    return;
  }
  rule.set_api_groups(rule_values(next_token(line, ' ')));
  rule.set_resources(rule_values(next_token(line, ' ')));
  if (!line.empty()) rule.set_resource_names(rule_values(line));
}

Value default_object(std::string_view kind, std::string_view name, std::string_view ns) {
  Value doc;
  const auto object = api::edit<api::metav1::PartialObjectMetadata>(doc);
  object.set_kind(kind).set_api_version("rbac.authorization.k8s.io/v1");
  object.metadata().set_name(name).set_namespace(api::omit_empty(ns));
  object.metadata().labels().set("kubernetes.io/bootstrapping", "rbac-defaults");
  object.metadata().annotations().set(kAutoUpdate, "true");
  return doc;
}

// Appends the elements of `wanted` that `list` lacks, and returns whether there were any.
template <class T>
bool add_missing(api::ListEditor<T> list, api::ListView<T> wanted) {
  const std::size_t before = list.view().size();
  for (const T one : wanted) {
    if (!list.view().contains(one)) list.add(one);
  }
  return list.view().size() > before;
}

std::string aggregate_label(std::string_view role) {
  return std::string(kRbacGroup) + "/aggregate-to-" + std::string(role);
}

// Roles by "NAMESPACE/NAME".
using Roles = std::map<std::string, Value>;

Value& find_or_add_role(Roles& roles, std::string_view name, std::string_view ns) {
  Value& role = roles[std::string(ns) + "/" + std::string(name)];
  if (!role.is_null()) return role;
  role = default_object(ns.empty() ? "ClusterRole" : "Role", name, ns);
  if (name.starts_with(kAggregatePart)) {
    const std::string label = aggregate_label(name.substr(kAggregatePart.size()));
    api::edit<ClusterRole>(role).metadata().labels().set(label, "true");
  }
  return role;
}

void read_roles(std::string_view table, Roles& roles) {
  constexpr std::string_view kIn = " in ";
  Value* role = nullptr;
  std::string rule;
  while (!table.empty()) {
    std::string_view line = next_token(table, '\n');
    const bool indented = line.starts_with(' ');
    line.remove_prefix(std::min(line.find_first_not_of(' '), line.size()));
    if (line.empty()) continue;
    if (!indented) {
      const std::size_t in = line.find(kIn);
      const bool namespaced = in != std::string_view::npos;
      role = &find_or_add_role(roles, line.substr(0, in),
                               namespaced ? line.substr(in + kIn.size()) : "");
      continue;
    }
    rule += line;
    if (rule.ends_with(',')) continue;
    parse_rule(rule, api::edit<ClusterRole>(*role).rules().add());
    rule.clear();
  }
}

void add_rules(const Extensions::Role& added, Roles& roles) {
  const auto rules = api::edit<ClusterRole>(find_or_add_role(roles, added.name, "")).rules();
  for (const RoleRule& rule : added.rules) {
    const auto out = rules.add();
    out.set_verbs(rule.verbs).set_api_groups(rule.api_groups).set_resources(rule.resources);
    if (!rule.resource_names.empty()) out.set_resource_names(rule.resource_names);
  }
}

// Includes the rules that the controller would aggregate, so that the role works at once.
Value aggregate(const Aggregate& a, const Roles& roles) {
  Value doc = default_object("ClusterRole", a.role, "");
  const auto out = api::edit<ClusterRole>(doc);
  if (!a.into.empty()) out.metadata().labels().set(aggregate_label(a.into), "true");
  const std::string label = aggregate_label(a.role);
  out.aggregation_rule().cluster_role_selectors().add().match_labels().set(label, "true");
  for (const auto& [name, role] : roles) {
    if (ClusterRole(role).labels().contains(label))
      add_missing(out.rules(), ClusterRole(role).rules());
  }
  return doc;
}

void add_subject(Value& binding, std::string_view kind, std::string_view name) {
  const auto subject = api::edit<ClusterRoleBinding>(binding).subjects().add();
  if (kind == "ServiceAccount") {
    subject.set_kind(kind).set_name(name).set_namespace("kube-system");
  } else {
    subject.set_api_group(kRbacGroup).set_kind(kind).set_name(name);
  }
}

Value binding_to(ClusterRole role, std::string_view name) {
  Value doc = default_object(role.kind() + "Binding", name, role.ns());
  api::edit<ClusterRoleBinding>(doc)
      .role_ref()
      .set_api_group(kRbacGroup)
      .set_kind(role.kind())
      .set_name(role.name());
  return doc;
}

}  // namespace

std::vector<Value> default_roles(const Extensions& extensions) {
  Roles roles;
  read_roles(kUpstreamRoles, roles);
  for (const ReleaseRoles& later : kLaterRoles) {
    if (api::release() >= later.since) read_roles(later.table, roles);
  }
  read_roles(kOwnRoles, roles);
  for (const Extensions::Role& role : extensions.roles) add_rules(role, roles);
  for (const Aggregate& a : kAggregates) roles["/" + std::string(a.role)] = aggregate(a, roles);
  Roles bindings;
  for (const Binding& b : kBindings) {
    if (api::release() < b.since) continue;
    const Value& role = roles.at(std::string(b.ns) + "/" + std::string(b.role));
    const std::string_view name = b.name.empty() ? b.role : b.name;
    Value& doc = bindings[std::string(b.ns) + "/" + std::string(name)];
    if (doc.is_null()) doc = binding_to(ClusterRole(role), name);
    if (!b.subject.empty()) add_subject(doc, b.subject_kind, b.subject);
  }
  for (const auto& [key, role] : roles) {
    const std::string_view name = ClusterRole(role).name();
    if (!name.starts_with(kController)) continue;
    Value doc = binding_to(ClusterRole(role), name);
    add_subject(doc, "ServiceAccount", name.substr(kController.size()));
    bindings.emplace(key, std::move(doc));
  }
  std::vector<Value> out;
  for (auto& [key, role] : roles) out.push_back(std::move(role));
  for (auto& [key, binding] : bindings) out.push_back(std::move(binding));
  return out;
}

bool reconcile_role(const Value& wanted, Value& doc) {
  const ClusterRole role(doc);
  // A controller maintains the rules of an aggregated role.
  if (role.annotations()[kAutoUpdate] != "true" || role.has_aggregation_rule()) return false;
  return add_missing(api::edit<ClusterRole>(doc).rules(), ClusterRole(wanted).rules()) ||
         add_missing(api::edit<ClusterRoleBinding>(doc).subjects(),
                     ClusterRoleBinding(wanted).subjects());
}

}  // namespace skiff::registry
