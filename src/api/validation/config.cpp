// Validates ConfigMap, Secret, ServiceAccount, LimitRange, ResourceQuota.
#include <set>
#include "skiff/api/quantity.hpp"
#include "skiff/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kMaxData = 1U << 20U;  // bytes of all values of a ConfigMap or Secret

std::size_t decoded_size(std::string_view base64) {
  const auto bytes = base64_decode(base64);
  return bytes ? bytes->size() : 0;
}

void check_immutable_data(const Subject& s, std::initializer_list<const char*> fields) {
  if (!s.before()["immutable"].as_bool()) return;
  constexpr const char* kSet = "field is immutable when `immutable` is set";
  if (!s.doc["immutable"].as_bool()) s.errors.forbidden("immutable", kSet);
  for (const char* f : fields) {
    const Value& now = s.doc[f];
    const Value& before = s.before()[f];
    if (now != before && !(now.empty() && before.empty())) s.errors.forbidden(f, kSet);
  }
}

void check_config_map(const Subject& s) {
  std::size_t size = 0;
  for (const Member& m : s.doc["data"].members()) {
    add_error(s.errors, key("data", m.name), m.name, config_key_errors(m.name));
    if (s.doc["binaryData"].has(m.name))
      s.errors.invalid(key("data", m.name), m.name, "duplicate of key present in binaryData");
    size += m.value.as_string().size();
  }
  for (const Member& m : s.doc["binaryData"].members()) {
    add_error(s.errors, key("binaryData", m.name), m.name, config_key_errors(m.name));
    size += decoded_size(m.value.as_string());
  }
  if (size > kMaxData) s.errors.too_long("[]", kMaxData);
  check_immutable_data(s, {"data", "binaryData"});
}

void require_key(const Subject& s, const char* name) {
  if (!s.doc["data"].has(name)) s.errors.required(key("data", name));
}

void require_json_object(const Subject& s, const char* name) {
  require_key(s, name);
  if (!s.doc["data"].has(name)) return;
  const auto text = base64_decode(s.doc["data"][name].as_string());
  const auto parsed = parse_json(text ? *text : std::string());
  if (!parsed || !(parsed->is_object() || parsed->is_null()))
    s.errors.invalid(key("data", name), "<secret contents redacted>", "must be a JSON object");
}

void check_secret_type(const Subject& s) {
  const std::string& type = s.doc["type"].as_string();
  const Value& data = s.doc["data"];
  if (type == "kubernetes.io/service-account-token") {
    constexpr const char* kName = "kubernetes.io/service-account.name";
    if (s.doc["metadata"]["annotations"][kName].as_string().empty())
      s.errors.required(key("metadata.annotations", kName));
  } else if (type == "kubernetes.io/dockercfg") {
    require_json_object(s, ".dockercfg");
  } else if (type == "kubernetes.io/dockerconfigjson") {
    require_json_object(s, ".dockerconfigjson");
  } else if (type == "kubernetes.io/basic-auth") {
    if (!data.has("username") && !data.has("password")) {
      s.errors.required("data[username]");
      s.errors.required("data[password]");
    }
  } else if (type == "kubernetes.io/ssh-auth") {
    if (data["ssh-privatekey"].as_string().empty()) s.errors.required("data[ssh-privatekey]");
  } else if (type == "kubernetes.io/tls") {
    require_key(s, "tls.crt");
    require_key(s, "tls.key");
  }
}

void check_secret(const Subject& s) {
  std::size_t size = 0;
  for (const Member& m : s.doc["data"].members()) {
    add_error(s.errors, key("data", m.name), m.name, config_key_errors(m.name));
    size += decoded_size(m.value.as_string());
  }
  if (size > kMaxData) s.errors.too_long("data", kMaxData);
  check_secret_type(s);
  check_immutable_data(s, {"data"});
}

// --- limits and quotas ---

// A misspelt name would limit nothing, silently.
bool is_quota_resource(std::string_view name) {
  static constexpr std::string_view kPlain[] = {"cpu",
                                                "memory",
                                                "ephemeral-storage",
                                                "requests.cpu",
                                                "requests.memory",
                                                "requests.storage",
                                                "requests.ephemeral-storage",
                                                "limits.cpu",
                                                "limits.memory",
                                                "limits.ephemeral-storage",
                                                "pods",
                                                "resourcequotas",
                                                "services",
                                                "replicationcontrollers",
                                                "secrets",
                                                "persistentvolumeclaims",
                                                "configmaps",
                                                "services.nodeports",
                                                "services.loadbalancers"};
  return name.find('/') != std::string_view::npos || name.starts_with("hugepages-") ||
         name.starts_with("requests.hugepages-") || std::ranges::count(kPlain, name) > 0;
}

void check_limit_ratios(FieldErrors& errors, const Path& here, corev1::LimitRangeItem item) {
  for (const Member& m : item.max_limit_request_ratio().members()) {
    const Path path = key(child(here, "maxLimitRequestRatio"), m.name);
    const auto ratio = Quantity::parse(m.value.as_string());
    const auto low = Quantity::parse(item.min()[m.name].as_string());
    const auto high = Quantity::parse(item.max()[m.name].as_string());
    if (ratio && *ratio < Quantity::of(1))
      errors.invalid(path, m.value, "ratio " + m.value.as_string() + " is less than 1");
    if (ratio && low && high && !low->zero() &&
        ratio->as_double() > high->as_double() / low->as_double())
      errors.invalid(path, m.value, "must not be greater than max divided by min");
  }
  for (const Member& m : item.default_request().members()) {
    const auto request = Quantity::parse(m.value.as_string());
    const auto limit = Quantity::parse(item.default_()[m.name].as_string());
    if (!allows_overcommit(m.name) && request && limit && *request != *limit)
      errors.invalid(key(child(here, "defaultRequest"), m.name), m.value,
                     "must equal the default limit, because it cannot be overcommitted");
  }
}

void check_limit_item(FieldErrors& errors, const Path& here, const Value& item) {
  const std::string& type = item["type"].as_string();
  if (type == "Pod") {
    for (const char* field : {"default", "defaultRequest"})
      if (!item[field].empty())
        errors.forbidden(child(here, field), "may not be specified when `type` is 'Pod'");
  }
  // min <= defaultRequest <= default <= max, where given.
  struct Pair {
    const char* low;
    const char* high;
  };
  static constexpr Pair kOrder[] = {{"min", "max"},
                                    {"min", "defaultRequest"},
                                    {"min", "default"},
                                    {"defaultRequest", "default"},
                                    {"defaultRequest", "max"},
                                    {"default", "max"}};
  for (const Pair& p : kOrder) {
    for (const Member& m : item[p.low].members()) {
      const Value* high = item[p.high].find(m.name);
      if (!high) continue;
      auto a = Quantity::parse(m.value.as_string());
      auto b = Quantity::parse(high->as_string());
      if (!a || !b || *a <= *b) continue;
      std::string what = p.low == std::string_view("defaultRequest") ? "default request" : p.low;
      errors.invalid(key(child(here, p.low), m.name), m.value,
                     what + " value " + m.value.as_string() + " is greater than " + p.high +
                         " value " + high->as_string());
    }
  }
  check_limit_ratios(errors, here, corev1::LimitRangeItem(item));
  if (type == "PersistentVolumeClaim" && !item["min"].has("storage") && !item["max"].has("storage"))
    errors.required(child(here, "limits"), "a minimum or maximum for storage is required");
}

void check_limit_range(const Subject& s) {
  std::vector<std::string> seen;
  std::size_t index = 0;
  for (const Value& item : s.doc["spec"]["limits"].items()) {
    Path here = at("spec.limits", index++);
    const std::string& type = item["type"].as_string();
    for (const std::string& t : seen)
      if (t == type) s.errors.duplicate(child(here, "type"), item["type"]);
    seen.push_back(type);
    if (type.find('/') == std::string::npos)
      check_one_of(s.errors, child(here, "type"), type,
                   {"Container", "PersistentVolumeClaim", "Pod"});
    else
      check_text(s.errors, child(here, "type"), type, label_key_errors);
    for (const Member& amounts : item.members()) {
      for (const Member& m : amounts.value.members()) {
        const Path path = key(child(here, amounts.name), m.name);
        if (type == "Container" || type == "Pod")
          validate_resource_name(s.errors, path, m.name);
        else if (!label_key_errors(m.name).empty() ||
                 (m.name != "storage" && !is_quota_resource(m.name)))
          s.errors.invalid(path, m.name, "must be a standard resource type or fully qualified");
      }
    }
    check_limit_item(s.errors, here, item);
  }
}

void validate_quota_amounts(FieldErrors& errors, const Path& path, const Value& amounts) {
  for (const Member& m : amounts.members()) {
    const Path here = key(path, m.name);
    add_error(errors, here, m.name, label_key_errors(m.name));
    if (!is_quota_resource(m.name))
      errors.invalid(here, m.name, "must be a standard resource for quota");
    validate_resource_amount(errors, here, m.name, m.value);
  }
}

// Whether a quota with this scope can count the resource.
bool scope_counts(std::string_view scope, std::string_view name) {
  if (name.find('/') != std::string_view::npos) return true;
  if (scope == "VolumeAttributesClass")
    return name == "persistentvolumeclaims" || name == "requests.storage";
  return name == "pods" ||
         (scope != "BestEffort" && (name.ends_with("cpu") || name.ends_with("memory")));
}

void validate_quota_scopes(FieldErrors& errors, const Path& path,
                           const std::set<std::string_view>& scopes, const Value& hard) {
  for (const Member& m : hard.members()) {
    const auto counts = [&](std::string_view scope) { return scope_counts(scope, m.name); };
    if (!std::ranges::all_of(scopes, counts))
      errors.invalid(path, m.name, "unsupported scope applied to resource");
  }
  for (const std::string scope : {"BestEffort", "Terminating"})
    if (scopes.contains(scope) && scopes.contains("Not" + scope))
      errors.invalid(path, scope, "conflicting scopes");
}

std::set<std::string_view> scopes_of(corev1::ResourceQuotaSpec spec) {
  std::set<std::string_view> out;
  for (const corev1::ResourceQuotaScope scope : spec.scopes()) out.insert(scope.str());
  return out;
}

void check_quota(const Subject& s) {
  const corev1::ResourceQuotaSpec spec = corev1::ResourceQuota(s.doc).spec();
  validate_quota_amounts(s.errors, "spec.hard", spec.hard().json());
  if (s.errors.full()) return;  // such as by many unknown scopes
  std::set<std::string_view> selected;
  for (const auto requirement : spec.scope_selector().match_expressions())
    selected.insert(requirement.scope_name().str());
  validate_quota_scopes(s.errors, "spec.scopes", scopes_of(spec), spec.hard().json());
  validate_quota_scopes(s.errors, "spec.scopeSelector.matchExpressions", selected,
                        spec.hard().json());
  if (s.old && scopes_of(spec) != scopes_of(corev1::ResourceQuota(*s.old).spec()))
    s.errors.invalid("spec.scopes", spec.scopes().json(), std::string(kImmutable));
}

void check_quota_status(const Subject& s) {
  for (const char* list : {"hard", "used"})
    validate_quota_amounts(s.errors, child("status", list), s.doc["status"][list]);
}

constexpr KindRule kConfigRules[] = {
    {"io.k8s.api.core.v1.ConfigMap", check_config_map},
    {"io.k8s.api.core.v1.Secret", check_secret},
    {"io.k8s.api.core.v1.LimitRange", check_limit_range},
    {"io.k8s.api.core.v1.ResourceQuota", check_quota},
    {"io.k8s.api.core.v1.ResourceQuota", check_quota_status, true},
};

}  // namespace

std::span<const KindRule> config_rules() { return kConfigRules; }

}  // namespace skiff::api
