#include "apimachinery/flow_defaults.hpp"

#include "skiff/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kApi = "flowcontrol.apiserver.k8s.io/v1";
// Controls whether a default object is updated automatically or managed by the user.
constexpr const char* kAutoUpdate = "apf.kubernetes.io/autoupdate-spec";

struct Level {
  std::string_view name;
  int shares;
  int lendable_percent;
  int queues;  // 0: reject requests that get no seat
  int hand_size;
  bool mandatory = false;
};

constexpr Level kDefaultLevels[] = {
    {"catch-all", 5, 0, 0, 0, true},    {"system", 30, 33, 64, 6},
    {"node-high", 40, 25, 64, 6},       {"leader-election", 10, 0, 16, 4},
    {"workload-high", 40, 50, 128, 6},  {"workload-low", 100, 90, 128, 6},
    {"global-default", 20, 50, 128, 6},
};

struct Schema {
  std::string_view name;
  std::string_view level;
  int precedence;
  std::string_view by;        // distinguisherMethod, "" for none
  std::string_view subjects;  // "Group:a,User:b,Account:namespace/name"
  // Resource rules "verbs groups resources scopes", with ";" between; "" for none. "-" is the core
  // group, "c" in scopes stands for cluster scope.
  std::string_view resources;
  std::string_view paths;  // "verbs urls"; "" for none
  bool mandatory = false;
};

constexpr std::string_view kAllSubjects = "Group:system:unauthenticated,Group:system:authenticated";
constexpr std::string_view kAll = "* * * c";
constexpr std::string_view kAnyPath = "* *";

constexpr Schema kDefaultSchemas[] = {
    {"exempt", "exempt", 1, "", "Group:system:masters", kAll, kAnyPath, true},
    {"catch-all", "catch-all", 10000, "ByUser", kAllSubjects, kAll, kAnyPath, true},
    {"probes", "exempt", 2, "", kAllSubjects, "", "get /healthz,/readyz,/livez"},
    {"system-leader-election", "leader-election", 100, "ByUser",
     "User:system:kube-controller-manager,User:system:kube-scheduler,Account:kube-system/*",
     "get,create,update coordination.k8s.io leases n", ""},
    {"system-node-high", "node-high", 400, "ByUser", "Group:system:nodes",
     "* - nodes,nodes/status c;* coordination.k8s.io leases n", ""},
    {"system-nodes", "system", 500, "ByUser", "Group:system:nodes", kAll, kAnyPath},
    {"kube-controller-manager", "workload-high", 800, "ByNamespace",
     "User:system:kube-controller-manager", kAll, kAnyPath},
    {"kube-scheduler", "workload-high", 800, "ByNamespace", "User:system:kube-scheduler", kAll,
     kAnyPath},
    {"kube-system-service-accounts", "workload-high", 900, "ByNamespace", "Account:kube-system/*",
     kAll, kAnyPath},
    {"service-accounts", "workload-low", 9000, "ByUser", "Group:system:serviceaccounts", kAll,
     kAnyPath},
    {"global-default", "global-default", 9900, "ByUser", kAllSubjects, kAll, kAnyPath},
};

Value list(std::string_view text) {
  Value out = Value::array();
  for (const std::string_view one : split_nonempty(text, ",")) out.push_back(one == "-" ? "" : one);
  return out;
}

Value frame(std::string_view kind, std::string_view name, Value spec) {
  Value metadata =
      Value::object({{"name", name}, {"annotations", Value::object({{kAutoUpdate, "true"}})}});
  Value out = Value::object({{"kind", kind}, {"apiVersion", kApi}});
  out.set("metadata", std::move(metadata));
  out.set("spec", std::move(spec));
  return out;
}

Value level(const Level& l) {
  Value response = Value::object({{"type", l.queues == 0 ? "Reject" : "Queue"}});
  if (l.queues != 0) {
    response.set(
        "queuing",
        Value::object({{"queues", l.queues}, {"handSize", l.hand_size}, {"queueLengthLimit", 50}}));
  }
  Value limited = Value::object({{"nominalConcurrencyShares", l.shares}});
  limited.set("limitResponse", std::move(response));
  limited.set("lendablePercent", l.lendable_percent);
  Value spec = Value::object({{"type", "Limited"}, {"limited", std::move(limited)}});
  return frame("PriorityLevelConfiguration", l.name, std::move(spec));
}

Value exempt_level() {
  Value spec = Value::object({{"type", "Exempt"}});
  spec.set("exempt", Value::object({{"nominalConcurrencyShares", 0}, {"lendablePercent", 0}}));
  return frame("PriorityLevelConfiguration", "exempt", std::move(spec));
}

Value subject(std::string_view text) {
  const std::string_view kind = text.substr(0, text.find(':'));
  const std::string_view name = text.substr(kind.size() + 1);
  if (kind == "User") {
    return Value::object({{"kind", kind}, {"user", Value::object({{"name", name}})}});
  }
  if (kind == "Group") {
    return Value::object({{"kind", kind}, {"group", Value::object({{"name", name}})}});
  }
  const std::string_view ns = name.substr(0, name.find('/'));
  Value account = Value::object({{"namespace", ns}, {"name", name.substr(ns.size() + 1)}});
  return Value::object({{"kind", "ServiceAccount"}, {"serviceAccount", std::move(account)}});
}

Value schema(const Schema& s) {
  Value rule = Value::object();
  for (const std::string_view one : split_nonempty(s.subjects, ",")) {
    rule.member("subjects").push_back(subject(one));
  }
  for (const std::string_view text : split_nonempty(s.resources, ";")) {
    const auto words = split_nonempty(text, " ");
    Value resource = Value::object(
        {{"verbs", list(words[0])}, {"apiGroups", list(words[1])}, {"resources", list(words[2])}});
    if (words[3] == "c") resource.set("clusterScope", true);
    resource.set("namespaces", Value::array({"*"}));
    rule.member("resourceRules").push_back(std::move(resource));
  }
  if (!s.paths.empty()) {
    const auto words = split_nonempty(s.paths, " ");
    rule.member("nonResourceRules")
        .push_back(Value::object({{"verbs", list(words[0])}, {"nonResourceURLs", list(words[1])}}));
  }
  Value spec = Value::object({{"matchingPrecedence", s.precedence}});
  spec.set("priorityLevelConfiguration", Value::object({{"name", s.level}}));
  if (!s.by.empty()) spec.set("distinguisherMethod", Value::object({{"type", s.by}}));
  spec.set("rules", Value::array({std::move(rule)}));
  return frame("FlowSchema", s.name, std::move(spec));
}

// Without the annotation, an object that a user has modified is not updated automatically.
bool follows(const Value& present) {
  const std::string& annotation = present["metadata"]["annotations"][kAutoUpdate].as_string();
  if (annotation == "true" || annotation == "false") return annotation == "true";
  return present["metadata"]["generation"].as_int() == 1;
}

}  // namespace

const std::vector<FlowDefault>& flow_defaults() {
  static const std::vector<FlowDefault> all = [] {
    std::vector<FlowDefault> out;
    out.push_back({exempt_level(), true});
    for (const Level& l : kDefaultLevels) out.push_back({level(l), l.mandatory});
    for (const Schema& s : kDefaultSchemas) out.push_back({schema(s), s.mandatory});
    return out;
  }();
  return all;
}

Value revised(const FlowDefault& desired, const Value* present) {
  if (!present) return desired.document;
  const bool follow = desired.mandatory || follows(*present);
  const char* annotation = follow ? "true" : "false";
  const bool annotated =
      (*present)["metadata"]["annotations"][kAutoUpdate].as_string() == annotation;
  const bool same = !follow || (*present)["spec"] == desired.document["spec"];
  if (annotated && same) return {};
  Value out = *present;
  out.member("metadata").member("annotations").set(kAutoUpdate, annotation);
  if (!same) out.set("spec", desired.document["spec"]);
  return out;
}

Value flow_schema_status(const Value& schema, bool level_exists, WallTime now) {
  const std::string& level = schema["spec"]["priorityLevelConfiguration"]["name"].as_string();
  const std::string message =
      "This FlowSchema references the PriorityLevelConfiguration object named \"" + level +
      (level_exists ? "\" and it exists" : "\" but there is no such object");
  Value status = schema["status"].is_object() ? schema["status"] : Value::object();
  set_condition(status, make_condition("Dangling", level_exists ? "False" : "True",
                                       level_exists ? "Found" : "NotFound", message, now));
  return status;
}

}  // namespace skiff::controllers
