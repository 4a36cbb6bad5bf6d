// Validates FlowSchemas and PriorityLevelConfigurations (KEP-1040).
#include <cmath>

#include "skiff/api/equivalence.hpp"
#include "skiff/api/mandatory_flow_control.hpp"
#include "skiff/api/views/flowcontrol.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::string_view kExemptName = "exempt", kCatchAllName = "catch-all";

void check_fixed_spec(const Subject& s, std::string_view name, View spec, SpecsByName mandatory) {
  const auto found = mandatory.find(name);
  if (found == mandatory.end()) return;
  Value& fixed = found->second;
  align_equivalent(*s.resource.type->field("spec")->type, fixed, spec.json(),
                   Equivalence::semantic);
  if (fixed != spec.json())
    s.errors.invalid("spec", spec.json(), "the spec of a mandatory object is fixed");
}

// The spec of a FlowSchema that matches all requests of `groups`. `members` are its other members.
Value spec_for_groups(std::string_view members, std::initializer_list<std::string_view> groups) {
  std::vector<std::string> subjects;
  for (const std::string_view group : groups)
    subjects.push_back(fmt::format(R"({{"kind":"Group","group":{{"name":"{}"}}}})", group));
  const std::string json =
      "{" + std::string(members) + R"(,"rules":[{"subjects":[)" + join(subjects, ",") +
      R"(],"resourceRules":[{"verbs":["*"],"apiGroups":["*"],"resources":["*"],)"
      R"("clusterScope":true,"namespaces":["*"]}],)"
      R"("nonResourceRules":[{"verbs":["*"],"nonResourceURLs":["*"]}]}]})";
  return parse_json(json).value();
}

void check_flow_schema(const Subject& s) {
  const flowcontrolv1::FlowSchema schema(s.doc);
  check_fixed_spec(s, schema.metadata().name(), schema.spec(), mandatory_flow_schema_specs());
  if (schema.spec().matching_precedence() == 1 && schema.metadata().name() != kExemptName)
    s.errors.invalid("spec.matchingPrecedence", 1, "is reserved for the FlowSchema 'exempt'");
}

void check_priority_level(const Subject& s) {
  const flowcontrolv1::PriorityLevelConfiguration level(s.doc);
  const auto spec = level.spec();
  check_fixed_spec(s, level.metadata().name(), spec, mandatory_priority_level_specs());
  const bool exempt = spec.type() == flowcontrolv1::PriorityLevelEnablement::kExempt;
  const bool limited = spec.type() == flowcontrolv1::PriorityLevelEnablement::kLimited;
  if (exempt != (level.metadata().name() == kExemptName))
    s.errors.invalid("spec.type", spec.type().str(),
                     "must be 'Exempt' if and only if `name` is 'exempt'");
  constexpr std::string_view kReserved =
      "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";
  if (level.annotations().contains(kReserved))
    s.errors.forbidden(key("metadata.annotations", kReserved), "is reserved for conversions");
  if (exempt && spec.has_limited())
    s.errors.forbidden("spec.limited", "must be nil if the type is not Limited");
  if (limited && !spec.has_limited())
    s.errors.required("spec.limited", "must not be empty when type is Limited");
  if (limited && spec.has_exempt())
    s.errors.forbidden("spec.exempt", "must be nil if the type is Limited");
}

template <class T>
void check_flow_status(const Subject& s) {
  const auto conditions = T(s.doc).status().conditions();
  check_unique(s.errors, "status.conditions", conditions, "type", &decltype(conditions[0])::type);
}

void check_flow_rule(FieldErrors& errors, const Path& path,
                     flowcontrolv1::PolicyRulesWithSubjects rule) {
  if (rule.subjects().empty()) errors.required(child(path, "subjects"));
  if (rule.resource_rules().empty() && rule.non_resource_rules().empty())
    errors.required(path, "at least one of resourceRules and nonResourceRules has to be non-empty");
}

void check_flow_subject(FieldErrors& errors, const Path& path, flowcontrolv1::Subject subject) {
  using SubjectKind = flowcontrolv1::SubjectKind;
  const auto check_member = [&](SubjectKind::Constant kind, std::string_view field, bool is_set) {
    if (subject.kind() == kind && !is_set) errors.required(child(path, field));
    if (subject.kind() != kind && is_set)
      errors.forbidden(child(path, field),
                       "may only be set when kind is " + std::string(kind.text));
  };
  check_member(SubjectKind::kUser, "user", subject.has_user());
  check_member(SubjectKind::kGroup, "group", subject.has_group());
  check_member(SubjectKind::kServiceAccount, "serviceAccount", subject.has_service_account());
  if (const auto& name = subject.service_account().name(); !name.empty() && name != "*")
    check_text(errors, child(path, "serviceAccount.name"), name, dns1123_subdomain_errors);
}

void check_flow_verbs(FieldErrors& errors, const Path& path, ListView<std::string> verbs) {
  check_lone_wildcard(errors, path, verbs, "verbs");
  for (const auto& verb : verbs)
    check_one_of(errors, path, verb,
                 {"*", "create", "delete", "deletecollection", "get", "list", "patch", "proxy",
                  "update", "watch"});
}

void check_flow_resources(FieldErrors& errors, const Path& path,
                          flowcontrolv1::ResourcePolicyRule rule) {
  check_flow_verbs(errors, child(path, "verbs"), rule.verbs());
  check_lone_wildcard(errors, child(path, "apiGroups"), rule.api_groups(), "apiGroups");
  check_lone_wildcard(errors, child(path, "resources"), rule.resources(), "resources");
  check_lone_wildcard(errors, child(path, "namespaces"), rule.namespaces(), "namespaces");
  if (rule.namespaces().empty() && !rule.cluster_scope())
    errors.required(child(path, "namespaces"), "unless clusterScope is true");
  for (std::size_t i = 0; i < rule.namespaces().size(); ++i)
    if (rule.namespaces()[i] != "*")
      check_text(errors, at(child(path, "namespaces"), i), rule.namespaces()[i],
                 dns1123_label_errors);
}

void check_flow_urls(FieldErrors& errors, const Path& path,
                     flowcontrolv1::NonResourcePolicyRule rule) {
  check_flow_verbs(errors, child(path, "verbs"), rule.verbs());
  const Path here = child(path, "nonResourceURLs");
  const auto urls = rule.non_resource_urls();
  check_lone_wildcard(errors, here, urls, "non-resource URLs");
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

void check_limit_response(FieldErrors& errors, const Path& path,
                          flowcontrolv1::LimitResponse response) {
  constexpr double kMaxHashBits = 60;  // shuffle sharding draws a hand from one hash value
  const Path here = child(path, "queuing");
  const bool is_queue = response.type() == flowcontrolv1::LimitResponseType::kQueue;
  if (is_queue && !response.has_queuing()) errors.required(here, "must be set when type is Queue");
  if (!is_queue && response.has_queuing())
    errors.forbidden(here, "may only be set when type is Queue");
  const std::int64_t hand_size = response.queuing().hand_size(),
                     count = response.queuing().queues();
  if (hand_size > count)
    errors.invalid(child(here, "handSize"), hand_size,
                   fmt::format("should not be greater than queues ({})", count));
  else if (count > 0 &&
           std::log2(static_cast<double>(count)) * static_cast<double>(hand_size) > kMaxHashBits)
    errors.invalid(child(here, "handSize"), hand_size, "is too large for this number of queues");
}

}  // namespace

SpecsByName mandatory_flow_schema_specs() {
  SpecsByName out;
  out[std::string(kExemptName)] =
      spec_for_groups(R"("priorityLevelConfiguration":{"name":"exempt"},"matchingPrecedence":1)",
                      {"system:masters"});
  out[std::string(kCatchAllName)] =
      spec_for_groups(R"("priorityLevelConfiguration":{"name":"catch-all"},)"
                      R"("matchingPrecedence":10000,"distinguisherMethod":{"type":"ByUser"})",
                      {"system:unauthenticated", "system:authenticated"});
  return out;
}

SpecsByName mandatory_priority_level_specs() {
  SpecsByName out;
  out[std::string(kCatchAllName)] =
      parse_json(R"({"type":"Limited","limited":{"nominalConcurrencyShares":5,)"
                 R"("limitResponse":{"type":"Reject"},"lendablePercent":0}})")
          .value();
  return out;
}

const KindRules kFlowControlRules = {
    {"io.k8s.api.flowcontrol.v1.FlowSchema", check_flow_schema},
    {"io.k8s.api.flowcontrol.v1.FlowSchema", check_flow_status<flowcontrolv1::FlowSchema>, true},
    {"io.k8s.api.flowcontrol.v1.PriorityLevelConfiguration", check_priority_level},
    {"io.k8s.api.flowcontrol.v1.PriorityLevelConfiguration",
     check_flow_status<flowcontrolv1::PriorityLevelConfiguration>, true},
};

constexpr StructRules kFlowControlStructRules = {
    {"io.k8s.api.flowcontrol.v1.PolicyRulesWithSubjects", with_view<check_flow_rule>},
    {"io.k8s.api.flowcontrol.v1.Subject", with_view<check_flow_subject>},
    {"io.k8s.api.flowcontrol.v1.ResourcePolicyRule", with_view<check_flow_resources>},
    {"io.k8s.api.flowcontrol.v1.NonResourcePolicyRule", with_view<check_flow_urls>},
    {"io.k8s.api.flowcontrol.v1.LimitResponse", with_view<check_limit_response>},
};

}  // namespace skiff::api
