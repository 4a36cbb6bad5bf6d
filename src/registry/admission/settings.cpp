// Admission plugin selection and AdmissionConfiguration.
#include "skiff/registry/admission_settings.hpp"

#include <algorithm>
#include <array>

#include "skiff/api/selector.hpp"

namespace skiff::registry {
namespace {

using api::Value;

struct Row {
  std::string_view name;
  bool on;
};

// In the order of Plugin.
constexpr std::array<Row, static_cast<std::size_t>(Plugin::count_)> kPlugins{{
    {"AlwaysAdmit", false},
    {"AlwaysDeny", false},
    {"AlwaysPullImages", false},
    {"CertificateApproval", true},
    {"CertificateSigning", true},
    {"CertificateSubjectRestriction", true},
    {"DefaultIngressClass", true},
    {"DefaultStorageClass", true},
    {"DefaultTolerationSeconds", true},
    {"DenyServiceExternalIPs", false},
    {"EventRateLimit", false},
    {"ExtendedResourceToleration", false},
    {"LimitPodHardAntiAffinityTopology", false},
    {"LimitRanger", true},
    {"MutatingAdmissionPolicy", true},
    {"MutatingAdmissionWebhook", true},
    {"NamespaceAutoProvision", false},
    {"NamespaceExists", false},
    {"NamespaceLifecycle", true},
    {"NodeRestriction", true},
    {"OwnerReferencesPermissionEnforcement", false},
    {"PersistentVolumeClaimResize", true},
    {"PodNodeSelector", false},
    {"PodResizeValidator", true},
    {"PodSecurity", true},
    {"PodTolerationRestriction", false},
    {"PodTopologyLabels", true},
    {"Priority", true},
    {"ResourceQuota", true},
    {"RuntimeClass", true},
    {"ServiceAccount", true},
    {"StorageObjectInUseProtection", true},
    {"TaintNodesByCondition", true},
    {"ValidatingAdmissionPolicy", true},
    {"ValidatingAdmissionWebhook", true},
}};

// Upstream's for kinds and fields that v1.36 does not serve by default: naming them changes
// nothing.
constexpr std::string_view kIdle[] = {"ClusterTrustBundleAttest", "JobValidation",
                                      "NodeDeclaredFeatureValidator", "PodGroupProtection",
                                      "PodGroupWorkloadExists"};

std::string all_names() {
  std::string out;
  for (const Row& row : kPlugins) out += (out.empty() ? "" : ", ") + std::string(row.name);
  return out;
}

Result<std::size_t> index_of(std::string_view name, std::string_view flag) {
  const auto at = std::find_if(kPlugins.begin(), kPlugins.end(),
                               [&](const Row& row) { return row.name == name; });
  if (at != kPlugins.end()) return static_cast<std::size_t>(at - kPlugins.begin());
  return bad_request(std::string(flag) + ": unknown admission plugin " + std::string(name) +
                     "; available plugins: " + all_names());
}

Result<void> turn(const std::vector<std::string>& names, bool on, std::string_view flag,
                  AdmissionSettings& out) {
  for (const std::string& name : names) {
    if (std::find(std::begin(kIdle), std::end(kIdle), name) != std::end(kIdle)) continue;
    SKIFF_TRY(const std::size_t index, index_of(name, flag));
    out.plugins.set(index, on);
  }
  return {};
}

std::vector<std::string> texts(const Value& list) {
  std::vector<std::string> out;
  for (const Value& v : list.items()) out.push_back(v.as_string());
  return out;
}

// Defaults are written as a namespace's labels are, without their prefix.
Result<void> read_pod_security(const Value& c, AdmissionSettings& out) {
  Value labels = Value::object();
  for (const api::Member& m : c["defaults"].members()) {
    labels.set("pod-security.kubernetes.io/" + std::string(m.name), m.value);
  }
  api::FieldErrors errors;
  out.pod_security = api::pod_security::policies_of(labels, &errors);
  if (!errors.empty()) return bad_request("defaults: " + errors.causes().front().message);
  const Value& exemptions = c["exemptions"];
  out.exempt_users = texts(exemptions["usernames"]);
  out.exempt_namespaces = texts(exemptions["namespaces"]);
  out.exempt_runtime_classes = texts(exemptions["runtimeClasses"]);
  return {};
}

Result<void> read_node_selectors(const Value& c, AdmissionSettings& out) {
  for (const api::Member& m : c["podNodeSelectorPluginConfig"].members()) {
    const auto selector = api::LabelSelector::parse(m.value.as_string());
    if (!selector) return annotate(selector.error(), m.name);
    out.node_selectors.insert_or_assign(std::string(m.name), m.value.as_string());
  }
  return {};
}

Result<EventLimit> read_event_limit(const Value& c) {
  EventLimit out;
  const std::string& type = c["type"].as_string();
  if (type == "Server") {
    out.type = EventLimit::Type::server;
  } else if (type == "Namespace") {
    out.type = EventLimit::Type::per_namespace;
  } else if (type == "User") {
    out.type = EventLimit::Type::per_user;
  } else if (type == "SourceAndObject") {
    out.type = EventLimit::Type::per_source_and_object;
  } else {
    return bad_request("limits: type \"" + type +
                       "\": expected Server, Namespace, User or SourceAndObject");
  }
  out.per_second = c["qps"].as_double();
  out.burst = c["burst"].as_double();
  if (out.per_second <= 0 || out.burst <= 0)
    return bad_request("limits: qps and burst must be above 0");
  const std::int64_t buckets = c["cacheSize"].as_int(4096);
  if (buckets < 0) return bad_request("limits: cacheSize must not be below 0");
  if (buckets > 0) out.buckets = static_cast<std::size_t>(buckets);
  return out;
}

Result<void> read_event_limits(const Value& c, AdmissionSettings& out) {
  if (c["limits"].empty()) return bad_request("limits: at least one is needed");
  for (const Value& limit : c["limits"].items()) {
    SKIFF_TRY(out.event_limits.emplace_back(), read_event_limit(limit));
  }
  return {};
}

Result<void> read_tolerations(const Value& c, AdmissionSettings& out) {
  out.default_tolerations = c["default"];
  out.allowed_tolerations = c["whitelist"];
  return {};
}

Result<void> read_plugin(const Value& entry, AdmissionSettings& out) {
  const std::string& name = entry["name"].as_string();
  const Value& c = entry["configuration"];
  SKIFF_TRY(const std::size_t index, index_of(name, "plugins"));
  if (c.is_null()) return {};
  switch (static_cast<Plugin>(index)) {
    case Plugin::pod_security:
      return read_pod_security(c, out);
    case Plugin::pod_node_selector:
      return read_node_selectors(c, out);
    case Plugin::pod_toleration_restriction:
      return read_tolerations(c, out);
    case Plugin::event_rate_limit:
      return read_event_limits(c, out);
    default:
      return bad_request("takes no configuration");
  }
}

}  // namespace

AdmissionSettings::AdmissionSettings() {
  for (std::size_t i = 0; i < kPlugins.size(); ++i) plugins.set(i, kPlugins[i].on);
}

Result<AdmissionSettings> admission_settings(const std::vector<std::string>& enable,
                                             const std::vector<std::string>& disable,
                                             const Value& configuration) {
  AdmissionSettings out;
  SKIFF_CHECK(turn(disable, false, "--disable-admission-plugins", out));
  SKIFF_CHECK(turn(enable, true, "--enable-admission-plugins", out));
  for (const std::string& name : enable) {
    if (std::find(disable.begin(), disable.end(), name) == disable.end()) continue;
    return bad_request("--enable-admission-plugins and --disable-admission-plugins both contain " +
                       name);
  }
  if (!configuration.is_null() && configuration["kind"].as_string() != "AdmissionConfiguration") {
    return bad_request(
        "expected a document of kind AdmissionConfiguration (apiserver.config.k8s.io/v1)");
  }
  for (const Value& entry : configuration["plugins"].items()) {
    const Result<void> read = read_plugin(entry, out);
    if (!read) return annotate(read.error(), "plugin \"" + entry["name"].as_string() + "\"");
  }
  if (out.has(Plugin::event_rate_limit) && out.event_limits.empty()) {
    return bad_request(
        "EventRateLimit needs a configuration with limits (--admission-control-config-file)");
  }
  return out;
}

}  // namespace skiff::registry
