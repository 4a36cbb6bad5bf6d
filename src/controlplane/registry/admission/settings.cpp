// Admission plugin selection and AdmissionConfiguration.
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/config.hpp"
#include "skiff/controlplane/registry/admission_settings.hpp"

#include <algorithm>
#include <array>

#include "core/admission_chain.hpp"
#include "skiff/api/client/kubeconfig_users.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/version.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::registry {
namespace {

namespace configv1 = api::configv1;

using api::Value;

struct PluginInfo {
  std::string_view name;
  bool enabled;
  api::Releases releases = {};
};

// In the order of Plugin. A row without a name cannot be disabled.
constexpr std::array<PluginInfo, static_cast<std::size_t>(Plugin::count_)> kPlugins{{
    {"AlwaysAdmit", false},
    {"NamespaceAutoProvision", false},
    {"NamespaceLifecycle", true},
    {"NamespaceExists", false},
    {"LimitPodHardAntiAffinityTopology", false},
    {"LimitRanger", true},
    {"ServiceAccount", true},
    {"NodeRestriction", true},
    {"", true},  // authorization
    {"TaintNodesByCondition", true},
    {"AlwaysPullImages", false},
    {"PodSecurity", true},
    {"PodNodeSelector", false},
    {"Priority", true},
    {"DefaultTolerationSeconds", true},
    {"PodTolerationRestriction", false},
    {"EventRateLimit", false},
    {"ExtendedResourceToleration", false},
    {"DefaultStorageClass", true},
    {"StorageObjectInUseProtection", true},
    {"OwnerReferencesPermissionEnforcement", false},
    {"PersistentVolumeClaimResize", true},
    {"RuntimeClass", true},
    {"CertificateApproval", true},
    {"CertificateSigning", true},
    {"CertificateSubjectRestriction", true},
    {"DefaultIngressClass", true},
    {"DenyServiceExternalIPs", false},
    {"PodTopologyLabels", true, api::Releases::since(33)},
    {"NodeDeclaredFeatureValidator", true, api::Releases::since(35)},
    {"PodResizeValidator", true, api::Releases::since(36)},
    {"", true},  // extensions
    {"MutatingAdmissionPolicy", true, api::Releases::since(32)},
    {"MutatingAdmissionWebhook", true},
    {"ValidatingAdmissionPolicy", true},
    {"ValidatingAdmissionWebhook", true},
    {"ResourceQuota", true},
    {"AlwaysDeny", false},
}};

// Enabling or disabling these has no effect: skiff lacks their features, or, for the first, always
// makes the check.
constexpr std::string_view kInactivePlugins[] = {"ClusterTrustBundleAttest", "JobValidation",
                                                 "PodGroupProtection", "PodGroupWorkloadExists"};

Result<std::size_t> index_of(std::string_view name, std::string_view flag) {
  const auto at = std::ranges::find_if(
      kPlugins, [&](const PluginInfo& row) { return !name.empty() && row.name == name; });
  if (at != kPlugins.end()) return static_cast<std::size_t>(at - kPlugins.begin());
  return bad_request(std::string(flag) + ": unknown admission plugin " + std::string(name) +
                     "; available plugins: " + join(admission_plugin_names(), ", "));
}

Result<void> set_enabled(const std::vector<std::string>& names, bool enabled, std::string_view flag,
                         AdmissionSettings& out) {
  for (const std::string& name : names) {
    if (std::ranges::find(kInactivePlugins, name) != std::end(kInactivePlugins)) continue;
    SKIFF_TRY(const std::size_t index, index_of(name, flag));
    if (enabled && !kPlugins[index].releases.in_effect()) {
      return bad_request(fmt::format("{}: Kubernetes {} has no admission plugin {}", flag,
                                     api::release().text(), name));
    }
    out.plugins.set(index, enabled);
  }
  return {};
}

// The keys of `defaults` are the Pod Security namespace labels without their prefix.
Result<void> read_pod_security(configv1::PodSecurityConfiguration c, AdmissionSettings& out) {
  Value labels = Value::object();
  for (const api::Member& m : c.defaults().members()) {
    labels.set("pod-security.kubernetes.io/" + std::string(m.name), m.value);
  }
  api::FieldErrors errors;
  out.pod_security = api::pod_security::policies_of(labels, &errors);
  if (!errors.empty()) return bad_request("defaults: " + errors.causes().front().message);
  const auto exemptions = c.exemptions();
  out.exempt_users = api::to_vector(exemptions.usernames());
  out.exempt_namespaces = api::to_vector(exemptions.namespaces());
  out.exempt_runtime_classes = api::to_vector(exemptions.runtime_classes());
  return {};
}

Result<void> read_node_selectors(configv1::PodNodeSelectorConfiguration c, AdmissionSettings& out) {
  for (const api::Member& m : c.pod_node_selector_plugin_config().members()) {
    SKIFF_CHECK(annotate(api::LabelSelector::parse(m.value.as_string()), m.name));
    out.node_selectors.insert_or_assign(std::string(m.name), m.value.as_string());
  }
  return {};
}

Result<EventLimit> read_event_limit(configv1::EventLimit c) {
  EventLimit out;
  using Type = configv1::EventLimitType;
  const Type type = c.type();
  if (type == Type::kServer) {
    out.type = EventLimit::Type::server;
  } else if (type == Type::kNamespace) {
    out.type = EventLimit::Type::per_namespace;
  } else if (type == Type::kUser) {
    out.type = EventLimit::Type::per_user;
  } else if (type == Type::kSourceAndObject) {
    out.type = EventLimit::Type::per_source_and_object;
  } else {
    return bad_request("limits: type \"" + type.str() +
                       "\": expected Server, Namespace, User or SourceAndObject");
  }
  out.per_second = c.qps();
  out.burst = c.burst();
  if (out.per_second <= 0 || out.burst <= 0)
    return bad_request("limits: qps and burst must be above 0");
  const std::int64_t buckets = c.cache_size();
  if (buckets < 0) return bad_request("limits: cacheSize must not be below 0");
  if (buckets > 0) out.buckets = static_cast<std::size_t>(buckets);
  return out;
}

Result<void> read_event_limits(configv1::EventRateLimitConfiguration c, AdmissionSettings& out) {
  if (c.limits().empty()) return bad_request("limits: at least one is needed");
  for (const auto limit : c.limits()) {
    SKIFF_TRY(out.event_limits.emplace_back(), read_event_limit(limit));
  }
  return {};
}

Result<void> read_tolerations(configv1::PodTolerationRestrictionConfiguration c,
                              AdmissionSettings& out) {
  out.default_tolerations = c.default_().json();
  out.allowed_tolerations = c.whitelist().json();
  return {};
}

// A misspelled field would silently drop a restriction or a credential.
void refuse_other_fields(api::JsonFields& f, std::initializer_list<std::string_view> known) {
  for (const api::Member& m : f.in().members()) {
    if (std::ranges::count(known, std::string_view(m.name)) == 0)
      f.member(m).fail("is not supported");
  }
}

struct WebhookAdmissionConfiguration {
  std::string kubeconfig_file;

  void json_fields(api::JsonFields& f) {
    refuse_other_fields(f, {"apiVersion", "kind", "kubeConfigFile"});
    f("kubeConfigFile", kubeconfig_file);
  }
};

Result<void> read_webhook_users(const Value& c,
                                std::shared_ptr<const client::KubeconfigUsers>& out) {
  SKIFF_TRY(const auto parsed, api::decode_record<WebhookAdmissionConfiguration>(c));
  const std::string& path = parsed.kubeconfig_file;
  if (path.empty()) return {};
  if (!path.starts_with('/')) return bad_request("kubeConfigFile must be an absolute path");
  SKIFF_TRY(auto users, annotate(client::KubeconfigUsers::load(path), "kubeConfigFile"));
  out = std::make_shared<const client::KubeconfigUsers>(std::move(users));
  return {};
}

struct LimitedScope {
  std::string name, operator_;
  std::vector<std::string> values;

  void json_fields(api::JsonFields& f) {
    f.required("scopeName", name);
    f("operator", operator_);
    f.omit_empty("values", values);
    if (!f.reading()) return;
    refuse_other_fields(f, {"scopeName", "operator", "values"});
    const bool selects = name == "PriorityClass" || name == "VolumeAttributesClass";
    const bool compares = operator_ == "In" || operator_ == "NotIn";
    const bool tests = operator_ == "Exists" || operator_ == "DoesNotExist";
    if (selects && (values.empty() ? !tests : !compares))
      f.fail("needs In or NotIn with values, or Exists or DoesNotExist without");
    if (!selects && !contains({"Terminating", "NotTerminating", "BestEffort", "NotBestEffort",
                               "CrossNamespacePodAffinity"},
                              name))
      f.fail("has an unknown scopeName");
  }
};

struct LimitedResourceEntry {
  LimitedResource limited;

  void json_fields(api::JsonFields& f) {
    refuse_other_fields(f, {"apiGroup", "resource", "matchContains", "matchScopes"});
    f("apiGroup", limited.group);
    f("resource", limited.resource);
    if (limited.resource.empty()) f.object("resource").fail("is required");
    f("matchContains", limited.match_contains);
    std::vector<LimitedScope> scopes;
    f("matchScopes", scopes);
    for (const LimitedScope& scope : scopes)
      limited.match_scopes.push_back(api::encode_record(scope));
  }
};

struct ResourceQuotaConfiguration {
  std::vector<LimitedResourceEntry> entries;

  void json_fields(api::JsonFields& f) {
    refuse_other_fields(f, {"apiVersion", "kind", "limitedResources"});
    f("limitedResources", entries);
  }
};

Result<void> read_limited_resources(const Value& c, AdmissionSettings& out) {
  SKIFF_TRY(const auto parsed, api::decode_record<ResourceQuotaConfiguration>(c));
  for (const auto& entry : parsed.entries) out.limited_resources.push_back(entry.limited);
  return {};
}

Result<void> read_plugin(configv1::AdmissionPluginConfiguration entry, AdmissionSettings& out) {
  const auto& name = entry.name();
  const Value& c = entry.configuration();
  SKIFF_TRY(const std::size_t index, index_of(name, "plugins"));
  if (c.is_null()) return {};
  switch (static_cast<Plugin>(index)) {
    case Plugin::pod_security:
      return read_pod_security(configv1::PodSecurityConfiguration(c), out);
    case Plugin::pod_node_selector:
      return read_node_selectors(configv1::PodNodeSelectorConfiguration(c), out);
    case Plugin::pod_toleration_restriction:
      return read_tolerations(configv1::PodTolerationRestrictionConfiguration(c), out);
    case Plugin::event_rate_limit:
      return read_event_limits(configv1::EventRateLimitConfiguration(c), out);
    case Plugin::mutating_admission_webhook:
      return read_webhook_users(c, out.mutating_webhook_users);
    case Plugin::validating_admission_webhook:
      return read_webhook_users(c, out.validating_webhook_users);
    case Plugin::resource_quota:
      return read_limited_resources(c, out);
    default:
      return bad_request("takes no configuration");
  }
}

}  // namespace

bool is_in_current_release(Plugin plugin) {
  return kPlugins[static_cast<std::size_t>(plugin)].releases.in_effect();
}

std::vector<std::string> admission_plugin_names() {
  std::vector<std::string> names;
  for (const PluginInfo& row : kPlugins) {
    if (!row.name.empty()) names.emplace_back(row.name);
  }
  std::ranges::sort(names);
  return names;
}

AdmissionSettings::AdmissionSettings() {
  for (std::size_t i = 0; i < kPlugins.size(); ++i) plugins.set(i, kPlugins[i].enabled);
}

Result<AdmissionSettings> admission_settings(const std::vector<std::string>& enable,
                                             const std::vector<std::string>& disable,
                                             const Value& configuration) {
  AdmissionSettings out;
  SKIFF_CHECK(set_enabled(disable, false, "--disable-admission-plugins", out));
  SKIFF_CHECK(set_enabled(enable, true, "--enable-admission-plugins", out));
  for (const std::string& name : enable) {
    if (std::ranges::find(disable, name) == disable.end()) continue;
    return bad_request("--enable-admission-plugins and --disable-admission-plugins both contain " +
                       name);
  }
  const configv1::AdmissionConfiguration document(configuration);
  if (document.is_set() && document.kind() != "AdmissionConfiguration") {
    return bad_request(
        "expected a document of kind AdmissionConfiguration (apiserver.config.k8s.io/v1)");
  }
  for (const auto entry : document.plugins()) {
    const Result<void> read = read_plugin(entry, out);
    if (!read) return annotate(read.error(), "plugin \"" + entry.name() + "\"");
  }
  if (out.has(Plugin::event_rate_limit) && out.event_limits.empty()) {
    return bad_request(
        "EventRateLimit needs a configuration with limits (--admission-control-config-file)");
  }
  return out;
}

}  // namespace skiff::registry
