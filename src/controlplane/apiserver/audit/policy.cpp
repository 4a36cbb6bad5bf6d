#include "audit/policy.hpp"

#include <algorithm>
#include <array>

#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/audit.hpp"
#include "skiff/controlplane/apiserver/access.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::array<std::string_view, 4> kLevels = {"None", "Metadata", "Request",
                                                     "RequestResponse"};
constexpr std::array<std::string_view, 4> kStages = {"RequestReceived", "ResponseStarted",
                                                     "ResponseComplete", "Panic"};

Error invalid_policy(const std::string& what) { return bad_request("audit policy: " + what); }

Result<std::uint8_t> read_stages(api::ListView<std::string> list) {
  unsigned out = 0;
  for (const auto& stage : list) {
    const auto at = std::find(kStages.begin(), kStages.end(), stage);
    if (at == kStages.end()) return invalid_policy("unknown stage \"" + stage + "\"");
    out |= 1U << static_cast<unsigned>(at - kStages.begin());
  }
  return static_cast<std::uint8_t>(out);
}

bool resource_matches(const std::vector<std::string>& wanted, const RequestInfo& r) {
  // Whether `text` is "FIRST/SECOND", without building that for every rule and request.
  const auto joins = [](std::string_view text, std::string_view first, std::string_view second) {
    return text.size() == first.size() + 1 + second.size() && text[first.size()] == '/' &&
           text.starts_with(first) && text.ends_with(second);
  };
  return std::any_of(wanted.begin(), wanted.end(), [&](std::string_view entry) {
    if (entry == "*" || joins(entry, r.resource, "*")) return true;
    if (r.subresource.empty()) return entry == r.resource;
    return joins(entry, r.resource, r.subresource) || joins(entry, "*", r.subresource);
  });
}

constexpr std::string_view kDefault = R"(
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
# Routine requests of system components, and health checks.
- level: None
  resources:
  - {group: "", resources: [events]}
  - {group: events.k8s.io, resources: [events]}
  - {group: coordination.k8s.io, resources: [leases]}
- level: None
  userGroups: [system:nodes]
  verbs: [get, list, watch, update, patch]
  resources:
  - {group: "", resources: [nodes, nodes/status, pods, pods/status, configmaps, secrets]}
# Reads of sensitive objects, and access to pods.
- level: Metadata
  resources:
  - {group: "", resources: [secrets, serviceaccounts/token]}
  - {group: authentication.k8s.io}
- level: Metadata
  resources:
  - {group: "", resources: [pods/exec, pods/attach, pods/portforward, pods/proxy,
      pods/ephemeralcontainers]}
  - {group: "", resources: [services/proxy, nodes/proxy]}
# Writes.
- level: Metadata
  verbs: [create, update, patch, delete, deletecollection]
  resources: [{group: "*"}]
- level: None
)";

}  // namespace

std::string_view default_audit_policy() noexcept { return kDefault; }

std::string_view name_of(AuditLevel level) noexcept {
  return kLevels[static_cast<std::size_t>(level)];
}
std::string_view name_of(AuditStage stage) noexcept {
  return kStages[static_cast<std::size_t>(stage)];
}

Result<AuditPolicy::Rule> AuditPolicy::parse_rule(const Value& document, std::uint8_t omitted,
                                                  bool omit_managed_fields) {
  const api::auditv1::PolicyRule given(document);
  Rule rule;
  const auto level = std::find(kLevels.begin(), kLevels.end(), given.level());
  if (level == kLevels.end()) {
    return invalid_policy("level \"" + given.level() +
                          "\": expected None, Metadata, Request or RequestResponse");
  }
  rule.decision.level = static_cast<AuditLevel>(level - kLevels.begin());
  SKIFF_TRY(const std::uint8_t own, read_stages(given.omit_stages()));
  rule.decision.omitted = own | omitted;
  rule.decision.omit_managed_fields =
      given.has_omit_managed_fields() ? given.omit_managed_fields() : omit_managed_fields;
  rule.users = api::to_vector(given.users());
  rule.groups = api::to_vector(given.user_groups());
  rule.verbs = api::to_vector(given.verbs());
  rule.namespaces = api::to_vector(given.namespaces());
  rule.urls = api::to_vector(given.non_resource_urls());
  for (const auto r : given.resources()) {
    if (!r.resource_names().json().empty() && r.resources().json().empty()) {
      return invalid_policy("resourceNames requires resources");
    }
    rule.resources.push_back(
        {r.group(), api::to_vector(r.resources()), api::to_vector(r.resource_names())});
  }
  if (!rule.urls.empty() && (!rule.resources.empty() || !rule.namespaces.empty())) {
    return invalid_policy("a rule cannot have both resources and nonResourceURLs");
  }
  for (const std::string& url : rule.urls) {
    const std::size_t star = url.find('*');
    const bool valid = url == "*" || (url.starts_with('/') &&
                                      (star == std::string::npos || star == url.size() - 1));
    if (!valid)
      return invalid_policy("nonResourceURL \"" + url +
                            "\": must start with / and may only have * at the end");
  }
  return rule;
}

Result<AuditPolicy> AuditPolicy::parse(const Value& document) {
  const api::auditv1::Policy policy(document);
  if (policy.kind() != "Policy" || policy.api_version() != "audit.k8s.io/v1") {
    return invalid_policy("expected a document of kind Policy in audit.k8s.io/v1");
  }
  if (policy.rules().json().empty()) return invalid_policy("at least one rule is required");
  SKIFF_TRY(const std::uint8_t omitted, read_stages(policy.omit_stages()));
  const bool omit_managed_fields = policy.omit_managed_fields();
  AuditPolicy out;
  for (const auto rule : policy.rules()) {
    SKIFF_TRY(Rule entry, parse_rule(rule.json(), omitted, omit_managed_fields));
    out.rules_.push_back(std::move(entry));
  }
  return out;
}

bool AuditPolicy::Rule::matches(const registry::User& user, const RequestInfo& r) const {
  if (!users.empty() && !contains(users, user.name)) return false;
  const bool in_group = std::any_of(user.groups.begin(), user.groups.end(),
                                    [&](const std::string& g) { return contains(groups, g); });
  if (!groups.empty() && !in_group) return false;
  if (!verbs.empty() && !contains(verbs, r.verb)) return false;
  if (!urls.empty()) return !r.is_resource && url_matches(urls, r.path);
  if (resources.empty() && namespaces.empty()) return true;
  if (!r.is_resource) return false;
  if (!namespaces.empty() && !contains(namespaces, r.ns)) return false;
  if (resources.empty()) return true;
  return std::any_of(resources.begin(), resources.end(), [&](const Resources& entry) {
    if (entry.group != r.group && entry.group != "*") return false;
    if (entry.resources.empty()) return true;
    return resource_matches(entry.resources, r) &&
           (entry.names.empty() || contains(entry.names, r.name));
  });
}

AuditPolicy::AuditDecision AuditPolicy::evaluate(const registry::User& user,
                                                 const RequestInfo& request) const {
  for (const Rule& rule : rules_) {
    if (rule.matches(user, request)) return rule.decision;
  }
  return {};
}

}  // namespace skiff::apiserver
