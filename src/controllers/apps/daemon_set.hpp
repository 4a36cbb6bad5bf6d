// The pure part of the DaemonSet controller: one pod on each node that fits, replaced in a rolling
// update. Semantics as upstream's (KEP-1591 maxSurge).
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

// `spec` with the tolerations every daemon has: it stays on nodes in trouble.
Value daemon_spec(Value spec);

// Whether a node is one for the pods of a DaemonSet.
class NodeFit {
 public:
  enum class Verdict : std::uint8_t {
    no,
    keep,  // a pod that runs there stays, a new one does not come
    run,
  };
  // `spec`: of its pods, as daemon_spec() made it; read once, for many nodes.
  explicit NodeFit(const Value& spec);
  Verdict operator()(const api::Object& node) const;

 private:
  struct Term {
    std::vector<api::LabelSelector::Requirement> labels;
    std::vector<api::LabelSelector::Requirement> fields;
    bool matches(const api::Object& node) const;
  };
  std::string node_name_;
  api::LabelSelector selector_;
  std::vector<Term> terms_;  // of which one must match
  bool any_node_ = true;     // there are no terms
  Value tolerations_;
};

struct DaemonView {
  ObjectPtr set;
  std::vector<ObjectPtr> nodes;
  std::vector<ObjectPtr> pods;  // that belong to it
  std::string hash;             // label for pods with the present template
  std::set<std::string> same;   // labels of duplicate revisions with that template
  // How long a failed pod still has to stay on this node, so that one that cannot run there is not
  // made and deleted without end. Zero: it may be replaced.
  std::function<Duration(const std::string& node)> failure_wait;
};

struct DaemonPlan {
  std::vector<std::string> new_on;  // names of nodes
  std::vector<ObjectPtr> removed;
  std::vector<ObjectPtr> failed;  // of those in `removed`: whose node now has to wait longer
  Value status;                   // equal to the present one when nothing changed
  std::optional<Duration> look_again;
};

DaemonPlan plan_daemon_set(const DaemonView& view, WallTime now);

// The pod for this node: the scheduler places it, and nowhere else.
Value daemon_pod(const api::Object& set, const std::string& hash, const std::string& node);
// Where a pod runs or is meant to; "" when it does not say.
std::string daemon_node(const Value& pod);

}  // namespace skiff::controllers
