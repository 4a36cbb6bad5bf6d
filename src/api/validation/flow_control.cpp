// Validates FlowSchemas and PriorityLevelConfigurations (KEP-1040).
#include <cmath>

#include "skiff/api/views/flowcontrol.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::string_view kExemptName = "exempt";

void check_flow_schema(const Subject& s) {
  const flowcontrolv1::FlowSchema schema(s.doc);
  if (schema.spec().matching_precedence() == 1 && schema.metadata().name() != kExemptName)
    s.errors.invalid("spec.matchingPrecedence", 1, "is reserved for the FlowSchema 'exempt'");
}

void check_priority_level(const Subject& s) {
  const flowcontrolv1::PriorityLevelConfiguration level(s.doc);
  const auto spec = level.spec();
  const bool exempt = spec.type() == flowcontrolv1::PriorityLevelEnablement::kExempt;
  const bool limited = spec.type() == flowcontrolv1::PriorityLevelEnablement::kLimited;
  if (exempt != (level.metadata().name() == kExemptName))
    s.errors.invalid("spec.type", spec.type().str(),
                     "must be 'Exempt' if and only if `name` is 'exempt'");
  if (exempt && spec.has_limited())
    s.errors.forbidden("spec.limited", "must be nil if the type is not Limited");
  if (limited && !spec.has_limited())
    s.errors.required("spec.limited", "must not be empty when type is Limited");
  if (limited && spec.has_exempt())
    s.errors.forbidden("spec.exempt", "must be nil if the type is Limited");
}

void check_flow_status(const Subject& s) {
  check_unique(s.errors, "status.conditions", s.doc["status"]["conditions"], "type");
}

void check_flow_rule(FieldErrors& errors, const Path& path, const Value& part) {
  const flowcontrolv1::PolicyRulesWithSubjects rule(part);
  if (rule.subjects().empty()) errors.required(child(path, "subjects"));
  if (rule.resource_rules().empty() && rule.non_resource_rules().empty())
    errors.required(path, "at least one of resourceRules and nonResourceRules has to be non-empty");
}

void check_flow_subject(FieldErrors& errors, const Path& path, const Value& part) {
  const flowcontrolv1::Subject subject(part);
  for (const auto& [kind, field] : {std::pair("User", "user"), std::pair("Group", "group"),
                                    std::pair("ServiceAccount", "serviceAccount")}) {
    const bool chosen = subject.kind().str() == kind;
    if (chosen && !part.has(field)) errors.required(child(path, field));
    if (!chosen && part.has(field))
      errors.forbidden(child(path, field), std::string("may only be set when kind is ") + kind);
  }
  if (const std::string& name = subject.service_account().name(); !name.empty() && name != "*")
    check_text(errors, child(path, "serviceAccount.name"), name, dns1123_subdomain_errors);
}

void check_flow_verbs(FieldErrors& errors, const Path& path, const Value& verbs) {
  check_lone_wildcard(errors, path, verbs, "verbs");
  for (const Value& verb : verbs.items())
    check_one_of(errors, path, verb,
                 {"*", "create", "delete", "deletecollection", "get", "list", "patch", "proxy",
                  "update", "watch"});
}

void check_flow_resources(FieldErrors& errors, const Path& path, const Value& part) {
  const flowcontrolv1::ResourcePolicyRule rule(part);
  check_flow_verbs(errors, child(path, "verbs"), rule.verbs().json());
  for (const char* list : {"apiGroups", "resources", "namespaces"})
    check_lone_wildcard(errors, child(path, list), part[list], list);
  if (rule.namespaces().empty() && !rule.cluster_scope())
    errors.required(child(path, "namespaces"), "unless clusterScope is true");
  for (std::size_t i = 0; i < rule.namespaces().size(); ++i)
    if (rule.namespaces()[i] != "*")
      check_text(errors, at(child(path, "namespaces"), i), rule.namespaces()[i],
                 dns1123_label_errors);
}

void check_flow_urls(FieldErrors& errors, const Path& path, const Value& part) {
  const flowcontrolv1::NonResourcePolicyRule rule(part);
  check_flow_verbs(errors, child(path, "verbs"), rule.verbs().json());
  const Path here = child(path, "nonResourceURLs");
  const auto urls = rule.non_resource_urls();
  check_lone_wildcard(errors, here, urls.json(), "non-resource URLs");
  for (std::size_t i = 0; i < urls.size(); ++i) {
    std::string_view url = urls[i];
    if (url == "*") continue;
    if (url.ends_with("/*")) url.remove_suffix(1);
    if (!url.starts_with('/') || url.find_first_of(" *") != std::string_view::npos ||
        url.find("//") != std::string_view::npos)
      errors.invalid(at(here, i), urls[i],
                     "must be an absolute path without spaces or '//', and may end with '/*'");
  }
}

void check_limit_response(FieldErrors& errors, const Path& path, const Value& part) {
  constexpr double kMaxHashBits = 60;  // shuffle sharding draws a hand from one hash value
  const flowcontrolv1::LimitResponse response(part);
  const Path here = child(path, "queuing");
  const bool queues = response.type() == flowcontrolv1::LimitResponseType::kQueue;
  if (queues && !response.has_queuing()) errors.required(here, "must be set when type is Queue");
  if (!queues && response.has_queuing())
    errors.forbidden(here, "may only be set when type is Queue");
  const std::int64_t hand = response.queuing().hand_size(), count = response.queuing().queues();
  if (hand > count)
    errors.invalid(child(here, "handSize"), hand,
                   "should not be greater than queues (" + std::to_string(count) + ")");
  else if (count > 0 &&
           std::log2(static_cast<double>(count)) * static_cast<double>(hand) > kMaxHashBits)
    errors.invalid(child(here, "handSize"), hand, "is too large for this number of queues");
}

constexpr KindRule kFlowControlRules[] = {
    {"io.k8s.api.flowcontrol.v1.FlowSchema", check_flow_schema},
    {"io.k8s.api.flowcontrol.v1.FlowSchema", check_flow_status, true},
    {"io.k8s.api.flowcontrol.v1.PriorityLevelConfiguration", check_priority_level},
    {"io.k8s.api.flowcontrol.v1.PriorityLevelConfiguration", check_flow_status, true},
};

constexpr PartRule kFlowControlPartRules[] = {
    {"io.k8s.api.flowcontrol.v1.PolicyRulesWithSubjects", check_flow_rule},
    {"io.k8s.api.flowcontrol.v1.Subject", check_flow_subject},
    {"io.k8s.api.flowcontrol.v1.ResourcePolicyRule", check_flow_resources},
    {"io.k8s.api.flowcontrol.v1.NonResourcePolicyRule", check_flow_urls},
    {"io.k8s.api.flowcontrol.v1.LimitResponse", check_limit_response},
};

}  // namespace

std::span<const KindRule> flow_control_rules() { return kFlowControlRules; }
std::span<const PartRule> flow_control_part_rules() { return kFlowControlPartRules; }

}  // namespace skiff::api
