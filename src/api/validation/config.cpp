// Validates ConfigMap, Secret, LimitRange and ResourceQuota.
#include <set>
#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr const char* kImmutableData = "field is immutable when `immutable` is set";
constexpr std::size_t kMaxDataBytes = 1U << 20U;  // bytes of all values of a ConfigMap or Secret

// Decoding has removed any line breaks.
std::size_t decoded_size(std::string_view base64) {
  return (base64.find_last_not_of('=') + 1) * 3 / 4;
}

bool entries_differ(MapView<std::string> now, MapView<std::string> before) {
  return now != before && !(now.empty() && before.empty());
}

void check_config_map(const Subject& s) {
  const corev1::ConfigMap map(s.doc), old(s.before());
  const auto binary_data = map.binary_data();
  std::size_t size = 0;
  for (const auto [name, value] : map.data()) {
    check_text(s.errors, key("data", name), name, config_key_errors);
    if (binary_data.contains(name))
      s.errors.invalid(key("data", name), name, "duplicate of key present in binaryData");
    size += value.size();
  }
  for (const auto [name, value] : binary_data) {
    check_text(s.errors, key("binaryData", name), name, config_key_errors);
    size += decoded_size(value);
  }
  if (size > kMaxDataBytes) s.errors.too_long("[]", kMaxDataBytes);
  if (!old.immutable()) return;
  forbid_fields(s.errors, "", kImmutableData,
                {{"immutable", !map.immutable()},
                 {"data", entries_differ(map.data(), old.data())},
                 {"binaryData", entries_differ(binary_data, old.binary_data())}});
}

void require_key(FieldErrors& errors, corev1::Secret secret, std::string_view name) {
  if (!secret.data().contains(name)) errors.required(key("data", name));
}

void require_json_object(FieldErrors& errors, corev1::Secret secret, std::string_view name) {
  if (!secret.data().contains(name)) return errors.required(key("data", name));
  const auto text = base64_decode(secret.data()[name]);
  const auto parsed = parse_json(text ? *text : std::string());
  if (!parsed || !(parsed->is_object() || parsed->is_null()))
    errors.invalid(key("data", name), "<secret contents redacted>", "must be a JSON object");
}

void check_secret_type(FieldErrors& errors, corev1::Secret secret) {
  const auto& type = secret.type();
  const auto data = secret.data();
  if (type == "kubernetes.io/service-account-token") {
    constexpr const char* kName = "kubernetes.io/service-account.name";
    if (secret.annotations()[kName].empty()) errors.required(key("metadata.annotations", kName));
  } else if (type == "kubernetes.io/dockercfg") {
    require_json_object(errors, secret, ".dockercfg");
  } else if (type == "kubernetes.io/dockerconfigjson") {
    require_json_object(errors, secret, ".dockerconfigjson");
  } else if (type == "kubernetes.io/basic-auth") {
    if (!data.contains("username") && !data.contains("password")) {
      errors.required("data[username]");
      errors.required("data[password]");
    }
  } else if (type == "kubernetes.io/ssh-auth") {
    if (data["ssh-privatekey"].empty()) errors.required("data[ssh-privatekey]");
  } else if (type == "kubernetes.io/tls") {
    require_key(errors, secret, "tls.crt");
    require_key(errors, secret, "tls.key");
  }
}

void check_secret(const Subject& s) {
  const corev1::Secret secret(s.doc), old(s.before());
  std::size_t size = 0;
  for (const auto [name, value] : secret.data()) {
    check_text(s.errors, key("data", name), name, config_key_errors);
    size += decoded_size(value);
  }
  if (size > kMaxDataBytes) s.errors.too_long("data", kMaxDataBytes);
  check_secret_type(s.errors, secret);
  if (!old.immutable()) return;
  forbid_fields(
      s.errors, "", kImmutableData,
      {{"immutable", !secret.immutable()}, {"data", entries_differ(secret.data(), old.data())}});
}

// --- limits and quotas ---

// A misspelt name would limit nothing, silently.
bool is_quota_resource(std::string_view name) {
  static constexpr std::string_view kStandard[] = {"cpu",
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
         name.starts_with("requests.hugepages-") || std::ranges::count(kStandard, name) > 0;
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

void check_limit_item(FieldErrors& errors, const Path& path, corev1::LimitRangeItem item) {
  if (item.type() == "Pod")
    forbid_fields(errors, path, "may not be specified when `type` is 'Pod'",
                  {{"default", !item.default_().empty()},
                   {"defaultRequest", !item.default_request().empty()}});
  // min <= defaultRequest <= default <= max, where given.
  struct Bound {
    std::string_view field;
    MapView<Value> amounts;
  };
  const Bound min{"min", item.min()}, request{"defaultRequest", item.default_request()},
      limit{"default", item.default_()}, max{"max", item.max()};
  for (const auto& [low, high] :
       {std::pair(min, max), std::pair(min, request), std::pair(min, limit),
        std::pair(request, limit), std::pair(request, max), std::pair(limit, max)}) {
    for (const auto [name, amount] : low.amounts) {
      if (!high.amounts.contains(name)) continue;
      const auto& high_text = high.amounts[name].as_string();
      const auto low_value = Quantity::parse(amount.as_string());
      const auto high_value = Quantity::parse(high_text);
      if (!low_value || !high_value || *low_value <= *high_value) continue;
      const std::string label(low.field == request.field ? "default request" : low.field);
      errors.invalid(key(child(path, low.field), name), amount,
                     label + " value " + amount.as_string() + " is greater than " +
                         std::string(high.field) + " value " + high_text);
    }
  }
  check_limit_ratios(errors, path, item);
  if (item.type() == "PersistentVolumeClaim" && !item.min().contains("storage") &&
      !item.max().contains("storage"))
    errors.required(child(path, "limits"), "a minimum or maximum for storage is required");
}

void check_limit_range(const Subject& s) {
  std::vector<std::string_view> seen;
  for (const auto& [here, item] :
       elements("spec.limits", corev1::LimitRange(s.doc).spec().limits())) {
    const auto& type = item.type();
    for (const std::string_view earlier : seen)
      if (earlier == type) s.errors.duplicate(child(here, "type"), type);
    seen.push_back(type);
    if (type.find('/') == std::string::npos)
      check_one_of(s.errors, child(here, "type"), type,
                   {"Container", "PersistentVolumeClaim", "Pod"});
    else
      check_text(s.errors, child(here, "type"), type, label_key_errors);
    // Every field but the type is a ResourceList.
    for (const Member& list : item.json().members()) {
      for (const auto [name, amount] : MapView<Value>(list.value)) {
        const Path path = key(child(here, list.name), name);
        if (type == "Container" || type == "Pod")
          validate_resource_name(s.errors, path, name);
        else if (!label_key_errors(name).empty() || (name != "storage" && !is_quota_resource(name)))
          s.errors.invalid(path, name, "must be a standard resource type or fully qualified");
      }
    }
    check_limit_item(s.errors, here, item);
  }
}

void validate_quota_amounts(FieldErrors& errors, const Path& path, MapView<Value> amounts) {
  for (const Member& m : amounts.members()) {
    const Path here = key(path, m.name);
    add_errors(errors, here, m.name, label_key_errors(m.name));
    if (!is_quota_resource(m.name))
      errors.invalid(here, m.name, "must be a standard resource for quota");
    validate_resource_amount(errors, here, m.name, m.value);
  }
}

// Whether a quota with this scope can count the resource.
bool scope_allows_resource(std::string_view scope, std::string_view name) {
  if (name.find('/') != std::string_view::npos) return true;
  if (scope == "VolumeAttributesClass")
    return name == "persistentvolumeclaims" || name == "requests.storage";
  return name == "pods" ||
         (scope != "BestEffort" && (name.ends_with("cpu") || name.ends_with("memory")));
}

void validate_quota_scopes(FieldErrors& errors, const Path& path,
                           const std::set<std::string_view>& scopes, MapView<Value> hard) {
  for (const Member& m : hard.members()) {
    const auto allows = [&](std::string_view scope) {
      return scope_allows_resource(scope, m.name);
    };
    if (!std::ranges::all_of(scopes, allows))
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
  validate_quota_amounts(s.errors, "spec.hard", spec.hard());
  if (s.errors.full()) return;  // such as by many unknown scopes
  std::set<std::string_view> selected;
  for (const auto requirement : spec.scope_selector().match_expressions())
    selected.insert(requirement.scope_name().str());
  validate_quota_scopes(s.errors, "spec.scopes", scopes_of(spec), spec.hard());
  validate_quota_scopes(s.errors, "spec.scopeSelector.matchExpressions", selected, spec.hard());
  if (s.old && scopes_of(spec) != scopes_of(corev1::ResourceQuota(*s.old).spec()))
    s.errors.invalid("spec.scopes", spec.scopes().json(), kImmutable);
}

void refuse_attributes_class_scope(const Subject& s) {
  const auto check = [&](const Path& path, corev1::ResourceQuotaScope scope) {
    if (scope == corev1::ResourceQuotaScope::kVolumeAttributesClass)
      s.errors.invalid(path, scope.str(), "unsupported scope");
  };
  const corev1::ResourceQuotaSpec spec = corev1::ResourceQuota(s.doc).spec();
  for (const auto scope : spec.scopes()) check("spec.scopes", scope);
  for (const auto requirement : spec.scope_selector().match_expressions())
    check("spec.scopeSelector.matchExpressions.scopeName", requirement.scope_name());
}

void check_quota_status(const Subject& s) {
  const corev1::ResourceQuotaStatus status = corev1::ResourceQuota(s.doc).status();
  validate_quota_amounts(s.errors, "status.hard", status.hard());
  validate_quota_amounts(s.errors, "status.used", status.used());
}

}  // namespace

const KindRules kConfigRules = {
    {"io.k8s.api.core.v1.ConfigMap", check_config_map},
    {"io.k8s.api.core.v1.Secret", check_secret},
    {"io.k8s.api.core.v1.LimitRange", check_limit_range},
    {"io.k8s.api.core.v1.ResourceQuota", check_quota},
    {"io.k8s.api.core.v1.ResourceQuota", refuse_attributes_class_scope, false, Releases::until(32)},
    {"io.k8s.api.core.v1.ResourceQuota", check_quota_status, true},
};

}  // namespace skiff::api
