// The pure part of the DaemonSet controller: one pod on each node that fits, replaced in a rolling
// update. Semantics as upstream's (KEP-1591 maxSurge).
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/helpers/scheduling.hpp"

namespace skiff::controllers {

inline constexpr std::size_t kDaemonSetBurst = 250;  // pods made or deleted at a time, as upstream

// Returns `spec` with the default DaemonSet tolerations, which keep pods on unhealthy nodes.
Value daemon_spec(Value spec);

// Decides whether a node is eligible for a DaemonSet's pods.
class NodeFit {
 public:
  enum class Verdict : std::uint8_t {
    no,
    keep,  // keep an existing pod, but do not create one
    run,
  };
  // `spec`: of its pods, as daemon_spec() made it; read once, for many nodes.
  explicit NodeFit(const Value& spec);
  Verdict operator()(const api::Object& node) const;

 private:
  std::string node_name_;
  api::PodNodeAffinity affinity_;
  Value tolerations_;
};

struct DaemonView {
  bool is_updated(const api::Object& pod) const;

  ObjectPtr set;
  std::vector<ObjectPtr> nodes;
  std::vector<ObjectPtr> pods;  // pods that it owns
  std::string hash;             // label for pods with the present template
  std::set<std::string> same;   // labels of duplicate revisions with that template
  // Returns the remaining backoff before a failed pod on this node may be replaced, which prevents
  // a create and delete loop.
  std::function<Duration(const std::string& node)> failure_delay;
  // Eligible nodes that are not in `nodes`. Each has one available pod, which is not in `pods`.
  std::int64_t omitted_updated = 0;
  std::int64_t omitted_outdated = 0;
};

struct DaemonPlan {
  std::vector<std::string> create_on;  // names of nodes
  std::vector<ObjectPtr> removed;
  std::vector<ObjectPtr> failed;  // subset of `removed` whose node's backoff grows
  Value status;                   // equal to the present one when nothing changed
  std::optional<Duration> requeue_after;
};

DaemonPlan plan_daemon_set(const DaemonView& view, WallTime now);

// Builds a pod that the scheduler can place only on this node.
Value daemon_pod(const api::Object& set, const std::string& hash, const std::string& node);
// Returns the node that a pod is bound to or targets, or "".
std::string daemon_node(const Value& pod);

}  // namespace skiff::controllers
