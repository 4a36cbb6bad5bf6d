// Builds the default RBAC roles and bindings.
#include <map>

#include "bootstrap/bootstrap.hpp"
#include "bootstrap/role_table.hpp"

namespace skiff::registry {
namespace {

constexpr std::string_view kGroup = "rbac.authorization.k8s.io";
constexpr std::string_view kAggregatePart = "system:aggregate-to-";
constexpr std::string_view kController = "system:controller:";

// Roles whose rules a controller gathers from others, and the label they are known by.
struct Aggregate {
  std::string_view role;
  std::string_view into;  // a role that takes these rules in turn
};

constexpr Aggregate kAggregates[] = {{"view", "edit"}, {"edit", "admin"}, {"admin", ""}};

struct Binding {
  std::string_view role;
  std::string_view subject_kind;  // "User", "Group" or "ServiceAccount" (of kube-system)
  std::string_view subject;
  std::string_view ns = "";    // set for a Role
  std::string_view name = "";  // if different from the role's
};

constexpr std::string_view kReader = "extension-apiserver-authentication-reader";
constexpr std::string_view kReaderBinding = "system::extension-apiserver-authentication-reader";
constexpr std::string_view kManagerLock = "system::leader-locking-kube-controller-manager";
constexpr std::string_view kSchedulerLock = "system::leader-locking-kube-scheduler";

// Those of controllers are not listed: a controller's account has the role of its name.
constexpr Binding kBindings[] = {
    {"cluster-admin", "Group", "system:masters"},
    {"system:discovery", "Group", "system:authenticated"},
    {"system:basic-user", "Group", "system:authenticated"},
    {"system:public-info-viewer", "Group", "system:authenticated"},
    {"system:public-info-viewer", "Group", "system:unauthenticated"},
    {"system:monitoring", "Group", "system:monitoring"},
    {"system:service-account-issuer-discovery", "Group", "system:serviceaccounts"},
    {"system:node", "", ""},  // no subjects: the Node authorizer reads this role
    {"system:node-bootstrapper", "Group", "system:bootstrappers"},
    {"system:node-proxier", "User", "system:kube-proxy"},
    {"system:kube-scheduler", "User", "system:kube-scheduler"},
    {"system:volume-scheduler", "User", "system:kube-scheduler"},
    {"system:kube-controller-manager", "User", "system:kube-controller-manager"},
    {"system:kube-dns", "ServiceAccount", "kube-dns"},
    {"system:cluster-info-viewer", "Group", "system:authenticated", "kube-public"},
    {kReader, "User", "system:kube-controller-manager", "kube-system", kReaderBinding},
    {kReader, "User", "system:kube-scheduler", "kube-system", kReaderBinding},
    {kManagerLock, "User", "system:kube-controller-manager", "kube-system"},
    {kManagerLock, "ServiceAccount", "kube-controller-manager", "kube-system"},
    {kSchedulerLock, "User", "system:kube-scheduler", "kube-system"},
    {kSchedulerLock, "ServiceAccount", "kube-scheduler", "kube-system"},
};

// Up to the first `end`, which is taken off `rest` as well.
std::string_view cut(std::string_view& rest, char end) {
  const std::size_t at = rest.find(end);
  const std::string_view out = rest.substr(0, at);
  rest.remove_prefix(at == std::string_view::npos ? rest.size() : at + 1);
  return out;
}

Value rule_values(std::string_view list) {
  Value out = Value::array();
  while (!list.empty()) {
    const std::string_view one = cut(list, ',');
    out.push_back(one == "core" ? "" : one);
  }
  return out;
}

Value rule_of(std::string_view line) {
  Value rule = Value::object({{"verbs", rule_values(cut(line, ' '))}});
  if (line.find(' ') == std::string_view::npos) {
    rule.set("nonResourceURLs", rule_values(line));
    return rule;
  }
  rule.set("apiGroups", rule_values(cut(line, ' ')));
  rule.set("resources", rule_values(cut(line, ' ')));
  if (!line.empty()) rule.set("resourceNames", rule_values(line));
  return rule;
}

Value frame(std::string_view kind, std::string_view name, std::string_view ns) {
  Value labels = Value::object({{"kubernetes.io/bootstrapping", "rbac-defaults"}});
  Value notes = Value::object({{"rbac.authorization.kubernetes.io/autoupdate", "true"}});
  Value metadata = Value::object({{"name", name}});
  if (!ns.empty()) metadata.set("namespace", ns);
  metadata.set("labels", std::move(labels));
  metadata.set("annotations", std::move(notes));
  Value doc = Value::object({{"kind", kind}, {"apiVersion", "rbac.authorization.k8s.io/v1"}});
  doc.set("metadata", std::move(metadata));
  return doc;
}

std::string aggregate_label(std::string_view role) {
  return std::string(kGroup) + "/aggregate-to-" + std::string(role);
}

// Roles by "NAMESPACE/NAME".
using Roles = std::map<std::string, Value>;

Value& role_in(Roles& roles, std::string_view name, std::string_view ns) {
  Value& role = roles[std::string(ns) + "/" + std::string(name)];
  if (!role.is_null()) return role;
  role = frame(ns.empty() ? "ClusterRole" : "Role", name, ns);
  if (name.starts_with(kAggregatePart)) {
    const std::string label = aggregate_label(name.substr(kAggregatePart.size()));
    role.member("metadata").member("labels").set(label, "true");
  }
  return role;
}

void read_roles(std::string_view table, Roles& roles) {
  constexpr std::string_view kIn = " in ";
  Value* role = nullptr;
  std::string rule;
  while (!table.empty()) {
    std::string_view line = cut(table, '\n');
    const bool indented = line.starts_with(' ');
    line.remove_prefix(std::min(line.find_first_not_of(' '), line.size()));
    if (line.empty()) continue;
    if (!indented) {
      const std::size_t in = line.find(kIn);
      const bool local = in != std::string_view::npos;
      role = &role_in(roles, line.substr(0, in), local ? line.substr(in + kIn.size()) : "");
      continue;
    }
    rule += line;
    if (rule.ends_with(',')) continue;
    role->member("rules").push_back(rule_of(rule));
    rule.clear();
  }
}

// With the rules that its controller would gather from `roles`: it holds from the first moment.
Value aggregate(const Aggregate& a, const Roles& roles) {
  Value doc = frame("ClusterRole", a.role, "");
  if (!a.into.empty()) doc.member("metadata").member("labels").set(aggregate_label(a.into), "true");
  const std::string label = aggregate_label(a.role);
  Value selector = Value::object({{"matchLabels", Value::object({{label, "true"}})}});
  doc.member("aggregationRule").set("clusterRoleSelectors", Value::array({std::move(selector)}));
  for (const auto& [name, role] : roles) {
    if (!role["metadata"]["labels"].has(label)) continue;
    for (const Value& rule : role["rules"].items()) {
      const auto have = doc["rules"].items();
      if (std::find(have.begin(), have.end(), rule) == have.end()) {
        doc.member("rules").push_back(rule);
      }
    }
  }
  return doc;
}

Value subject(std::string_view kind, std::string_view name) {
  if (kind == "ServiceAccount") {
    return Value::object({{"kind", kind}, {"name", name}, {"namespace", "kube-system"}});
  }
  return Value::object({{"apiGroup", kGroup}, {"kind", kind}, {"name", name}});
}

Value binding_to(const Value& role, std::string_view name) {
  const std::string& kind = role["kind"].as_string();
  Value doc = frame(kind + "Binding", name, role["metadata"]["namespace"].as_string());
  doc.set("roleRef", Value::object({{"apiGroup", kGroup},
                                    {"kind", kind},
                                    {"name", role["metadata"]["name"].as_string()}}));
  return doc;
}

}  // namespace

std::vector<Value> default_roles() {
  Roles roles;
  read_roles(kUpstreamRoles, roles);
  read_roles(kOwnRoles, roles);
  for (const Aggregate& a : kAggregates) roles["/" + std::string(a.role)] = aggregate(a, roles);
  Roles bindings;
  for (const Binding& b : kBindings) {
    const Value& role = roles.at(std::string(b.ns) + "/" + std::string(b.role));
    const std::string_view name = b.name.empty() ? b.role : b.name;
    Value& doc = bindings[std::string(b.ns) + "/" + std::string(name)];
    if (doc.is_null()) doc = binding_to(role, name);
    if (!b.subject.empty()) doc.member("subjects").push_back(subject(b.subject_kind, b.subject));
  }
  for (const auto& [key, role] : roles) {
    const std::string_view name = role["metadata"]["name"].as_string();
    if (!name.starts_with(kController)) continue;
    Value doc = binding_to(role, name);
    doc.member("subjects").push_back(subject("ServiceAccount", name.substr(kController.size())));
    bindings.emplace(key, std::move(doc));
  }
  std::vector<Value> out;
  for (auto& [key, role] : roles) out.push_back(std::move(role));
  for (auto& [key, binding] : bindings) out.push_back(std::move(binding));
  return out;
}

bool complete_role(const Value& wanted, Value& doc) {
  constexpr std::string_view kUpdate = "rbac.authorization.kubernetes.io/autoupdate";
  if (doc["metadata"]["annotations"][kUpdate].as_string() != "true") return false;
  bool changed = false;
  for (const std::string_view list : {"rules", "subjects"}) {
    if (doc["aggregationRule"].is_object()) continue;  // a controller gathers its rules
    for (const Value& one : wanted[list].items()) {
      const auto have = doc[list].items();
      if (std::find(have.begin(), have.end(), one) != have.end()) continue;
      doc.member(list).push_back(one);
      changed = true;
    }
  }
  return changed;
}

}  // namespace skiff::registry
