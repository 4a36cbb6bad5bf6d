// Matches a write against a webhook's or policy's resource rules, object selector and namespace
// selector (admissionregistration.k8s.io/v1 MatchResources).
#pragma once

#include <string>
#include <vector>

#include "skiff/api/selector.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::apiserver {

// Keys of webhooks, policies and their bindings in the store.
constexpr std::string_view kAdmissionKeyPrefix = "/admissionregistration.k8s.io/";

struct WriteRule {
  std::vector<std::string> operations;
  std::vector<std::string> groups;
  std::vector<std::string> versions;
  std::vector<std::string> resources;  // "pods", "pods/status", "*/scale", "*/*"
  std::vector<std::string> names;      // of objects; empty: all
  std::string scope = "*";             // "*", "Cluster", "Namespaced"

  static std::vector<WriteRule> parse(
      api::ListView<api::admissionregistrationv1::RuleWithOperations> rules);
  static std::vector<WriteRule> parse(
      api::ListView<api::admissionregistrationv1::NamedRuleWithOperations> rules);
  bool matches(registry::Operation operation, const api::Resource& resource,
               std::string_view subresource, std::optional<std::string_view> name) const;
};

struct WriteMatcher {
  std::vector<WriteRule> rules;
  std::vector<WriteRule> excluded;
  bool equivalent = true;  // matchPolicy: also in other versions of a kind
  api::LabelSelector namespaces;
  api::LabelSelector objects;

  // Sets the match policy and both selectors. An absent selector matches everything.
  void set_match_criteria(api::admissionregistrationv1::MatchPolicyType match_policy,
                          api::metav1::LabelSelector namespace_selector,
                          api::metav1::LabelSelector object_selector);

  // Returns true if the write may match, judging without the object.
  bool may_match(registry::Operation operation, const registry::Target& target,
                 registry::Catalog& catalog) const;
  // Returns the resource version in which the write matches, or null if it does not. Fails with
  // not_found if that depends on the labels of a missing namespace.
  Result<api::ResourcePtr> matched_resource(registry::Registry& registry,
                                            const registry::AdmissionRequest& request) const;

 private:
  // Returns the version that a rule names. An absent `name` matches any object.
  api::ResourcePtr first_match(const std::vector<WriteRule>& list, registry::Operation operation,
                               const registry::Target& target, std::optional<std::string_view> name,
                               registry::Catalog& catalog) const;
  // Whether the labels of the object and of its namespace match.
  Result<bool> selects(registry::Registry& registry,
                       const registry::AdmissionRequest& request) const;
};

// Whether webhooks or policies never see a resource. Neither can prevent its own repair, but
// policies do guard webhook configurations.
bool is_exempt_from_webhooks(const api::Resource& resource);
bool is_exempt_from_policies(const api::Resource& resource);

}  // namespace skiff::apiserver
