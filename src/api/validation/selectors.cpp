// Validates label and node selectors, affinity, tolerations and topology spread constraints.
#include <set>

#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void validate_pod_affinity_term(FieldErrors& errors, const Path& path,
                                corev1::PodAffinityTerm term) {
  for (const auto& ns : term.namespaces())
    check_text(errors, child(path, "namespace"), ns, dns1123_label_errors);
  const Path key_path = child(path, "topologyKey");
  if (term.topology_key().empty()) return errors.required(key_path, "can not be empty");
  check_text(errors, key_path, term.topology_key(), label_key_errors);
}

// `path` is that of the weighted term.
void validate_weight(FieldErrors& errors, const Path& path, std::int64_t weight) {
  if (weight < 1 || weight > 100)
    errors.invalid(child(path, "weight"), weight, "must be in the range 1-100");
}

// `affinity` is a PodAffinity or a PodAntiAffinity.
template <class Affinity>
void validate_pod_affinity(FieldErrors& errors, const Path& path, Affinity affinity) {
  const auto required = affinity.required_during_scheduling_ignored_during_execution();
  for (const auto& [here, term] : elements(path, kRequiredTerms, required))
    validate_pod_affinity_term(errors, here, term);
  const auto preferred = affinity.preferred_during_scheduling_ignored_during_execution();
  for (const auto& [here, term] : elements(path, kPreferredTerms, preferred)) {
    validate_weight(errors, here, term.weight());
    validate_pod_affinity_term(errors, child(here, "podAffinityTerm"), term.pod_affinity_term());
  }
}

enum class SelectorOf : std::uint8_t { labels, node_labels, node_fields };

void validate_selector_term(FieldErrors& errors, const Path& path,
                            corev1::NodeSelectorRequirement requirement, SelectorOf subject) {
  const bool is_field_selector = subject == SelectorOf::node_fields;
  const auto& op = requirement.operator_();
  const auto values = requirement.values();
  const Path values_path = child(path, "values");
  if (op == "In" || op == "NotIn") {
    if (values.empty())
      errors.required(values_path, "must be specified when `operator` is 'In' or 'NotIn'");
    else if (is_field_selector && values.size() != 1)
      errors.required(values_path,
                      "must be only one value when `operator` is 'In' or 'NotIn' for node "
                      "field selector");
  } else if (!is_field_selector && (op == "Exists" || op == "DoesNotExist")) {
    if (!values.empty())
      errors.forbidden(values_path,
                       "may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
  } else if (subject == SelectorOf::node_labels && (op == "Gt" || op == "Lt")) {
    if (values.size() != 1)
      errors.required(values_path,
                      "must be specified single value when `operator` is 'Lt' or 'Gt'");
  } else {
    errors.invalid(child(path, "operator"), op, "not a valid selector operator");
  }
  if (!is_field_selector) {
    check_text(errors, child(path, "key"), requirement.key(), label_key_errors);
  } else if (requirement.key() != "metadata.name") {
    errors.invalid(child(path, "key"), requirement.key(), "not a valid field selector key");
  } else {
    for (const auto& [here, name] : elements(values_path, values))
      check_text(errors, here, name, dns1123_subdomain_errors);
  }
}

void validate_node_term(FieldErrors& errors, const Path& path, corev1::NodeSelectorTerm term) {
  for (const auto& [here, expression] :
       elements(path, "matchExpressions", term.match_expressions()))
    validate_selector_term(errors, here, expression, SelectorOf::node_labels);
  for (const auto& [here, field] : elements(path, "matchFields", term.match_fields()))
    validate_selector_term(errors, here, field, SelectorOf::node_fields);
}

void validate_toleration(FieldErrors& errors, const Path& path, corev1::Toleration toleration) {
  using Operator = corev1::TolerationOperator;
  const Operator op = toleration.operator_();
  if (!toleration.key().empty())
    check_text(errors, child(path, "key"), toleration.key(), label_key_errors);
  else if (op != Operator::kExists)
    errors.invalid(child(path, "operator"), op.json(),
                   "operator must be Exists when `key` is empty, which means \"match all values "
                   "and all keys\"");
  if (toleration.has_toleration_seconds() && toleration.effect() != corev1::TaintEffect::kNoExecute)
    errors.invalid(child(path, "effect"), toleration.effect().json(),
                   "effect must be 'NoExecute' when `tolerationSeconds` is set");
  if (op.empty() || op == Operator::kEqual) {
    for (const std::string& message : label_value_errors(toleration.value()))
      errors.invalid(child(path, "operator"), toleration.value(), message);
  } else if (op == Operator::kExists && !toleration.value().empty()) {
    errors.invalid(child(path, "operator"), toleration.json(),
                   "value must be empty when `operator` is 'Exists'");
  }
}

}  // namespace

void validate_label_selector(FieldErrors& errors, const Path& path,
                             metav1::LabelSelector selector) {
  validate_labels(errors, child(path, "matchLabels"), selector.match_labels());
  for (const auto& [here, requirement] :
       elements(path, "matchExpressions", selector.match_expressions())) {
    // The rules are those of a node selector, without its comparisons.
    validate_selector_term(errors, here, corev1::NodeSelectorRequirement(requirement.json()),
                           SelectorOf::labels);
    for (const auto& [value_path, value] : elements(here, "values", requirement.values()))
      check_text(errors, value_path, value, label_value_errors);
  }
}

void validate_node_selector(FieldErrors& errors, const Path& path, corev1::NodeSelector selector) {
  const auto terms = selector.node_selector_terms();
  if (terms.empty())
    return errors.required(child(path, "nodeSelectorTerms"),
                           "must have at least one node selector term");
  for (const auto& [term_path, term] : elements(path, "nodeSelectorTerms", terms)) {
    validate_node_term(errors, term_path, term);
    // Preferred terms may have values that no label can have; required ones may not.
    constexpr Releases kChecksRequiredValues = Releases::since(33);
    if (!kChecksRequiredValues.in_effect()) continue;
    for (const auto& [here, requirement] :
         elements(term_path, "matchExpressions", term.match_expressions()))
      for (const auto& [value_path, value] : elements(here, "values", requirement.values()))
        check_text(errors, value_path, value, label_value_errors);
  }
}

void validate_affinity(FieldErrors& errors, const Path& path, corev1::Affinity affinity) {
  const corev1::NodeAffinity node = affinity.node_affinity();
  const Path node_path = child(path, "nodeAffinity");
  if (const auto required = node.required_during_scheduling_ignored_during_execution();
      required.is_set())
    validate_node_selector(errors, child(node_path, kRequiredTerms), required);
  const auto preferred = node.preferred_during_scheduling_ignored_during_execution();
  for (const auto& [here, term] : elements(node_path, kPreferredTerms, preferred)) {
    validate_weight(errors, here, term.weight());
    validate_node_term(errors, child(here, "preference"), term.preference());
  }
  validate_pod_affinity(errors, child(path, "podAffinity"), affinity.pod_affinity());
  validate_pod_affinity(errors, child(path, "podAntiAffinity"), affinity.pod_anti_affinity());
}

void validate_tolerations(FieldErrors& errors, const Path& path,
                          ListView<corev1::Toleration> tolerations) {
  for (const auto& [here, toleration] : elements(path, tolerations))
    validate_toleration(errors, here, toleration);
}

void validate_topology_spread(FieldErrors& errors, const Path& path,
                              ListView<corev1::TopologySpreadConstraint> constraints) {
  std::set<std::string> seen;
  for (const auto& [here, constraint] : elements(path, constraints)) {
    if (constraint.max_skew() <= 0)
      errors.invalid(child(here, "maxSkew"), constraint.max_skew(), kPositive);
    if (constraint.topology_key().empty())
      errors.required(child(here, "topologyKey"), "can not be empty");
    const auto action = constraint.when_unsatisfiable();
    const std::string pair = "{" + constraint.topology_key() + ", " + action.str() + "}";
    if (!seen.insert(pair).second)
      errors.duplicate(child(here, "{topologyKey, whenUnsatisfiable}"), pair);
    if (!constraint.has_min_domains()) continue;
    if (constraint.min_domains() <= 0)
      errors.invalid(child(here, "minDomains"), constraint.min_domains(), kPositive);
    if (action != corev1::UnsatisfiableConstraintAction::kDoNotSchedule)
      errors.invalid(
          child(here, "minDomains"), constraint.min_domains(),
          "can only use minDomains if whenUnsatisfiable=DoNotSchedule, not " + action.str());
  }
}

}  // namespace skiff::api
