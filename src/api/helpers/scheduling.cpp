// Node selectors, node affinity, taints and tolerations.
#include "skiff/api/helpers/scheduling.hpp"

#include <algorithm>

#include "skiff/api/views/core.hpp"

namespace skiff::api {
namespace {

NodeSelectorTerm parse_term(corev1::NodeSelectorTerm term) {
  NodeSelectorTerm out;
  for (const auto expression : term.match_expressions()) {
    auto requirement = LabelSelector::requirement(expression.json());
    if (!requirement) return {};
    out.labels.push_back(std::move(*requirement));
  }
  // Not checked as label requirements: a node's name may be longer than a label value.
  for (const auto field : term.match_fields()) {
    const bool in = field.operator_() == "In";
    if (!in && field.operator_() != "NotIn") return {};
    out.fields.push_back(
        {field.key(), in ? LabelSelector::Operator::in : LabelSelector::Operator::not_in, {}});
    for (const auto& name : field.values()) out.fields.back().values.push_back(name);
  }
  return out;
}

bool matches_all(const std::vector<LabelSelector::Requirement>& requirements, const Value& labels) {
  return std::ranges::all_of(requirements,
                             [&](const auto& r) { return LabelSelector::matches(r, labels); });
}

}  // namespace

Taint Taint::parse(const Value& taint) {
  const corev1::Taint view(taint);
  return {view.key(), view.value(), view.effect().str()};
}

Toleration Toleration::parse(const Value& toleration) {
  const corev1::Toleration view(toleration);
  return {view.key(), view.operator_().str(), view.value(), view.effect().str()};
}

bool Toleration::tolerates(const Taint& taint) const {
  if (!effect.empty() && effect != taint.effect) return false;
  if (!key.empty() && key != taint.key) return false;
  if (op == "Exists") return true;
  return (op.empty() || op == "Equal") && value == taint.value;
}

bool tolerates(const Value& toleration, const Value& taint) {
  return Toleration::parse(toleration).tolerates(Taint::parse(taint));
}

bool any_tolerates(const Value& tolerations, const Taint& taint) {
  return std::ranges::any_of(tolerations.items(), [&](const Value& toleration) {
    return Toleration::parse(toleration).tolerates(taint);
  });
}

bool NodeSelectorTerm::matches(const Value& node_labels, std::string_view node_name) const {
  if (labels.empty() && fields.empty()) return false;
  if (!matches_all(labels, node_labels)) return false;
  return fields.empty() || matches_all(fields, Value::object({{"metadata.name", node_name}}));
}

NodeAffinityTerms NodeAffinityTerms::require(const Value& selector) {
  NodeAffinityTerms out;
  if (selector.is_null()) return out;
  out.required.emplace();
  for (const auto term : corev1::NodeSelector(selector).node_selector_terms()) {
    out.required->push_back(parse_term(term));
  }
  return out;
}

NodeAffinityTerms NodeAffinityTerms::parse(const Value& affinity) {
  const corev1::NodeAffinity view(affinity);
  NodeAffinityTerms out =
      require(view.required_during_scheduling_ignored_during_execution().json());
  for (const auto term : view.preferred_during_scheduling_ignored_during_execution()) {
    out.preferred.push_back({term.weight(), parse_term(term.preference())});
  }
  return out;
}

bool NodeAffinityTerms::allows(const Value& node_labels, std::string_view node_name) const {
  return !required || std::ranges::any_of(*required, [&](const NodeSelectorTerm& term) {
    return term.matches(node_labels, node_name);
  });
}

std::int64_t NodeAffinityTerms::weight_of(const Value& node_labels,
                                          std::string_view node_name) const {
  std::int64_t sum = 0;
  for (const auto& [weight, term] : preferred) {
    // Unlike a required term, an empty preferred term matches every node.
    const bool empty = term.labels.empty() && term.fields.empty();
    if (empty || term.matches(node_labels, node_name)) sum += weight;
  }
  return sum;
}

PodNodeAffinity PodNodeAffinity::parse(const Value& pod_spec) {
  const corev1::PodSpec spec(pod_spec);
  return {LabelSelector::from_map(spec.node_selector().json()),
          NodeAffinityTerms::parse(spec.affinity().node_affinity().json())};
}

bool PodNodeAffinity::allows(const Value& node_labels, std::string_view node_name) const {
  return node_selector.matches(node_labels) && terms.allows(node_labels, node_name);
}

bool volume_allows_node(const Value& volume, const Value& node_labels, std::string_view node_name) {
  const auto required = corev1::PersistentVolume(volume).spec().node_affinity().required();
  return NodeAffinityTerms::require(required.json()).allows(node_labels, node_name);
}

}  // namespace skiff::api
