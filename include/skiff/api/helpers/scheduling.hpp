// Node selectors, node affinity, taints and tolerations, as the scheduler, the controllers and the
// kubelet all apply them (upstream: k8s.io/component-helpers/scheduling). The structs own their
// data: parse once, then match many nodes. Nothing fails; an invalid term matches no node.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/selector.hpp"

namespace skiff::api {

// The taint of a node or of a DRA device; both have these fields.
struct Taint {
  std::string key;
  std::string value;
  std::string effect;
  static Taint parse(const Value& taint);
};

struct Toleration {
  std::string key;  // empty: every key
  std::string op;   // "Exists" or "Equal"; empty: "Equal"
  std::string value;
  std::string effect;  // empty: every effect
  static Toleration parse(const Value& toleration);
  bool tolerates(const Taint& taint) const;
};

bool tolerates(const Value& toleration, const Value& taint);
// Whether any element of the list `tolerations` tolerates the taint.
bool any_tolerates(const Value& tolerations, const Taint& taint);

// All requirements must hold. A term without any matches no node.
struct NodeSelectorTerm {
  std::vector<LabelSelector::Requirement> labels;
  std::vector<LabelSelector::Requirement> fields;  // on metadata.name
  bool matches(const Value& node_labels, std::string_view node_name) const;
};

struct PreferredNodeTerm {
  std::int64_t weight = 0;
  NodeSelectorTerm term;
};

struct NodeAffinityTerms {
  std::optional<std::vector<NodeSelectorTerm>> required;  // one must match; unset: no constraint
  std::vector<PreferredNodeTerm> preferred;
  // From a NodeAffinity, or from a NodeSelector that is required. Null allows every node.
  static NodeAffinityTerms parse(const Value& affinity);
  static NodeAffinityTerms require(const Value& selector);
  bool allows(const Value& node_labels, std::string_view node_name) const;
  // The sum of the weights of the preferred terms that match.
  std::int64_t weight_of(const Value& node_labels, std::string_view node_name) const;
};

// A PodSpec's node constraints: nodeSelector and affinity.nodeAffinity.
struct PodNodeAffinity {
  LabelSelector node_selector;
  NodeAffinityTerms terms;
  static PodNodeAffinity parse(const Value& pod_spec);
  bool allows(const Value& node_labels, std::string_view node_name) const;
};

// Whether a PersistentVolume's node affinity allows the node.
bool volume_allows_node(const Value& volume, const Value& node_labels, std::string_view node_name);

}  // namespace skiff::api
