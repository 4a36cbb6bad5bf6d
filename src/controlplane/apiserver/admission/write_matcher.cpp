#include "admission/write_matcher.hpp"

#include "admission/admission_review.hpp"
#include "common/request_info.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

namespace admissionregistrationv1 = api::admissionregistrationv1;
namespace metav1 = api::metav1;

using api::Value;
using registry::Operation;

constexpr std::string_view kAdmissionGroup = "admissionregistration.k8s.io";

// "pods" is the resource alone, "pods/*" also its subresources, "*/*" everything, "*" all but
// subresources.
bool resource_matches(std::string_view rule, std::string_view plural, std::string_view sub) {
  const std::string_view wanted = next_token(rule, '/');
  return (wanted == "*" || wanted == plural) && (rule == sub || rule == "*");
}

}  // namespace

bool is_exempt_from_webhooks(const api::Resource& r) {
  return r.group == kAdmissionGroup ||
         (is_review(r) && api::feature_enabled("ExcludeAdmissionWebhookVirtualResources"));
}

bool is_exempt_from_policies(const api::Resource& r) {
  return is_review(r) ||
         (r.group == kAdmissionGroup && !r.plural.ends_with("webhookconfigurations"));
}

std::vector<WriteRule> WriteRule::parse(
    api::ListView<admissionregistrationv1::RuleWithOperations> rules) {
  return parse(api::ListView<admissionregistrationv1::NamedRuleWithOperations>(rules.json()));
}

std::vector<WriteRule> WriteRule::parse(
    api::ListView<admissionregistrationv1::NamedRuleWithOperations> rules) {
  std::vector<WriteRule> out;
  for (const auto r : rules) {
    WriteRule rule;
    for (const auto operation : r.operations()) rule.operations.push_back(operation.str());
    rule.groups = api::to_vector(r.api_groups());
    rule.versions = api::to_vector(r.api_versions());
    rule.resources = api::to_vector(r.resources());
    rule.names = api::to_vector(r.resource_names());
    rule.scope = r.has_scope() ? r.scope().str() : "*";
    out.push_back(std::move(rule));
  }
  return out;
}

bool WriteRule::matches(Operation operation, const api::Resource& resource,
                        std::string_view subresource, std::optional<std::string_view> name) const {
  if (!matches_or_wildcard(operations, operation_name(operation).name.text)) return false;
  if (!matches_or_wildcard(groups, resource.group) ||
      !matches_or_wildcard(versions, resource.version))
    return false;
  if (scope == "Cluster" && resource.namespaced) return false;
  if (scope == "Namespaced" && !resource.namespaced) return false;
  if (name && !names.empty() && std::ranges::count(names, *name) == 0) return false;
  return std::any_of(resources.begin(), resources.end(), [&](const std::string& r) {
    return resource_matches(r, resource.plural, subresource);
  });
}

void WriteMatcher::set_match_criteria(admissionregistrationv1::MatchPolicyType match_policy,
                                      metav1::LabelSelector namespace_selector,
                                      metav1::LabelSelector object_selector) {
  equivalent = match_policy != admissionregistrationv1::MatchPolicyType::kExact;
  const auto select = [](metav1::LabelSelector selector, api::LabelSelector& into) {
    if (!selector.is_set()) return;  // everything
    if (auto s = api::LabelSelector::from(selector.json())) into = std::move(*s);
  };
  select(namespace_selector, namespaces);
  select(object_selector, objects);
}

api::ResourcePtr WriteMatcher::first_match(const std::vector<WriteRule>& list, Operation operation,
                                           const registry::Target& target,
                                           std::optional<std::string_view> name,
                                           registry::Catalog& catalog) const {
  const std::string& subresource = target.subresource;
  for (const WriteRule& rule : list) {
    if (rule.matches(operation, *target.resource, subresource, name)) return target.resource;
  }
  if (!equivalent || list.empty()) return {};
  const std::vector<api::ResourcePtr> others = catalog.equivalent_resources(*target.resource);
  for (const WriteRule& rule : list) {
    for (const api::ResourcePtr& other : others) {
      if (!subresource.empty() && !other->subresource(subresource)) continue;
      if (rule.matches(operation, *other, subresource, name)) return other;
    }
  }
  return {};
}

bool WriteMatcher::may_match(Operation operation, const registry::Target& target,
                             registry::Catalog& catalog) const {
  return bool(first_match(rules, operation, target, std::nullopt, catalog));
}

Result<api::ResourcePtr> WriteMatcher::matched_resource(
    registry::Registry& registry, const registry::AdmissionRequest& request) const {
  const auto match = [&](const std::vector<WriteRule>& list) {
    return first_match(list, request.operation, *request.target, request.name(),
                       registry.catalog());
  };
  api::ResourcePtr matched = match(rules);
  if (!matched || match(excluded)) return api::ResourcePtr();
  SKIFF_TRY(const bool selected, selects(registry, request));
  return selected ? matched : api::ResourcePtr();
}

Result<bool> WriteMatcher::selects(registry::Registry& registry,
                                   const registry::AdmissionRequest& request) const {
  const auto labels = [](const Value* doc) -> const Value& {
    return api::object_meta(doc).labels().json();
  };
  // The options of a connection cannot have labels, so not even DoesNotExist selects them.
  if (!objects.empty() && request.operation == Operation::connect) return false;
  if (!objects.empty() && !(request.object && objects.matches(labels(request.object))) &&
      !(request.old && objects.matches(labels(request.old)))) {
    return false;
  }
  if (namespaces.empty()) return true;
  const api::Resource& resource = *request.target->resource;
  if (resource.is("", "namespaces")) {
    // A write to a subresource must not escape by the labels that it sends.
    const bool by_new_labels = request.object && request.target->subresource.empty();
    return namespaces.matches(labels(by_new_labels ? request.object : request.old));
  }
  if (!resource.namespaced) return true;
  const api::ObjectPtr ns = namespace_of(registry, request);
  if (!ns) return Error{Code::not_found, "namespaces \"" + request.target->ns + "\" not found"};
  return namespaces.matches(ns->labels());
}

}  // namespace skiff::apiserver
