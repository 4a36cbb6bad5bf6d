// The pure part of the DaemonSet controller: one pod on each node that fits, replaced in a rolling
// update. Semantics as upstream's (KEP-1591 maxSurge).
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/editors/apps.hpp"
#include "skiff/api/helpers/scheduling.hpp"

namespace skiff::controllers {

namespace appsv1 = api::appsv1;

// The number of pods that one reconcile creates or deletes, as upstream.
inline constexpr std::size_t kDaemonSetBurst = 250;

// Decides whether a node is eligible for a DaemonSet's pods.
class NodeFit {
 public:
  enum class Verdict : std::uint8_t {
    no,
    keep,  // keep an existing pod, but do not create one
    run,
  };
  // `spec` is that of the DaemonSet's pod template.
  explicit NodeFit(corev1::PodSpec spec);
  Verdict operator()(corev1::Node node) const;

 private:
  std::string node_name_;
  api::PodNodeAffinity affinity_;
  Value tolerations_;
};

// The input of a plan.
struct DaemonSetSnapshot {
  bool is_updated(corev1::Pod pod) const;

  Ptr<appsv1::DaemonSet> set;
  std::vector<Ptr<corev1::Node>> nodes;
  std::vector<PodPtr> pods;                // pods that it owns
  std::string hash;                        // label for pods with the current template
  std::set<std::string> duplicate_hashes;  // of other revisions with that template
  // Returns the remaining backoff before a failed pod on this node may be replaced, which prevents
  // a create and delete loop.
  std::function<Duration(const std::string& node)> failure_delay;
  // Eligible nodes that are not in `nodes`. Each has one available pod, which is not in `pods`.
  std::int64_t omitted_updated = 0;
  std::int64_t omitted_outdated = 0;
};

struct DaemonPlan {
  std::vector<std::string> create_on;  // names of nodes
  std::vector<PodPtr> removed;
  std::vector<PodPtr> finished;              // the subset of `removed` that is to be replaced
  Document<appsv1::DaemonSetStatus> status;  // equal to the current one if nothing changed
  std::optional<Duration> requeue_after;
};

DaemonPlan plan_daemon_set(const DaemonSetSnapshot& snapshot, WallTime now);

// Builds a pod that the scheduler can place only on this node.
Document<corev1::Pod> daemon_pod(appsv1::DaemonSet set, const std::string& hash,
                                 const std::string& node);
// Returns the node that a pod is bound to or targets, or "".
std::string target_node(corev1::Pod pod);

}  // namespace skiff::controllers
