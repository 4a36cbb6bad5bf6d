// Plans a DaemonSet's pod changes and status.
#include <map>
#include <unordered_map>

#include "apps/daemon_set.hpp"

namespace skiff::controllers {
namespace {

// One node with the set's pods on it, the oldest first, bound ones before others.
struct NodePods {
  std::string node;
  NodeFit::Verdict verdict = NodeFit::Verdict::no;
  std::vector<PodPtr> pods;
};

bool older(const PodPtr& a, const PodPtr& b) {
  const auto rank = [](corev1::Pod pod) {
    return std::tuple(pod.spec().node_name().empty(), created_at(pod), pod.name());
  };
  return rank(*a) < rank(*b);
}

class DaemonPlanner {
 public:
  DaemonPlanner(const DaemonSetSnapshot& snapshot, WallTime now)
      : snapshot_(snapshot),
        set_(*snapshot.set),
        strategy_(set_.spec().update_strategy()),
        now_(now),
        min_ready_(std::chrono::seconds(set_.spec().min_ready_seconds())) {
    group_by_node();
  }

  DaemonPlan run() {
    for (const NodePods& on_node : nodes_) sync_node(on_node);
    const bool in_sync = plan_.create_on.empty() && plan_.removed.empty();
    if (in_sync && !on_delete()) {
      surge() > 0 ? update_with_surge() : update_within_unavailable();
    }
    compute_status();
    return std::move(plan_);
  }

 private:
  // The pods on a node that are not being deleted: one with the current template, one without.
  struct UpdatedAndOld {
    PodPtr current;
    PodPtr old;
    bool too_many = false;  // left to sync_node()
  };

  void group_by_node();
  void sync_node(const NodePods& on_node);
  void handle_terminal_pod(const PodPtr& pod, const std::string& node);
  void remove_duplicates(std::vector<PodPtr> active);
  void update_within_unavailable();
  void update_with_surge();
  void compute_status();

  bool updated(const PodPtr& pod) const { return snapshot_.is_updated(*pod); }
  std::int64_t omitted() const { return snapshot_.omitted_updated + snapshot_.omitted_outdated; }
  bool available(const PodPtr& pod) {
    return pod_available(*pod, min_ready_, now_, &plan_.requeue_after);
  }
  UpdatedAndOld pods_by_revision(const NodePods& on_node) const;
  bool on_delete() const {
    return strategy_.type() == appsv1::DaemonSetUpdateStrategyType::kOnDelete;
  }
  std::int64_t resolve(const Value& limit) const {
    return on_delete() ? 0 : int_or_percent(limit, desired_, true, 0);
  }
  std::int64_t surge() const { return resolve(strategy_.rolling_update().max_surge()); }
  std::int64_t unavailable_allowed() const {
    return std::max<std::int64_t>(desired_ > 0 ? 1 : 0,
                                  resolve(strategy_.rolling_update().max_unavailable()));
  }

  const DaemonSetSnapshot& snapshot_;
  appsv1::DaemonSet set_;
  appsv1::DaemonSetUpdateStrategy strategy_;
  WallTime now_;
  Duration min_ready_;
  std::vector<NodePods> nodes_;
  std::map<std::string, NodePods> deleted_nodes_;  // their pods still count for maxUnavailable
  std::int64_t desired_ = omitted();               // nodes that are to have a pod
  DaemonPlan plan_;
};

void DaemonPlanner::group_by_node() {
  const NodeFit fit(set_.spec().template_().spec());
  std::unordered_map<std::string, std::size_t> at;
  for (const Ptr<corev1::Node>& node : snapshot_.nodes) {
    at.emplace(node->name(), nodes_.size());
    nodes_.push_back({node->name(), fit(*node), {}});
    if (nodes_.back().verdict == NodeFit::Verdict::run) ++desired_;
  }
  for (const PodPtr& pod : snapshot_.pods) {
    if (api::is_pod_terminal(*pod) && pod->deleting()) continue;  // treat as deleted
    const std::string node = target_node(*pod);
    if (node.empty()) continue;
    const auto on_node = at.find(node);
    if (on_node != at.end()) {
      nodes_[on_node->second].pods.push_back(pod);
    } else if (pod->spec().node_name().empty() && !pod->deleting()) {
      plan_.removed.push_back(pod);  // pending on a deleted node
    } else {
      deleted_nodes_[node].pods.push_back(pod);
    }
  }
  for (NodePods& on_node : nodes_) std::ranges::sort(on_node.pods, older);
}

// Creates the node's pod if it is missing, and deletes pods that must not run there.
void DaemonPlanner::sync_node(const NodePods& on_node) {
  if (on_node.verdict == NodeFit::Verdict::no) {
    for (const PodPtr& pod : on_node.pods) {
      if (!pod->deleting()) plan_.removed.push_back(pod);
    }
    return;
  }
  const bool run = on_node.verdict == NodeFit::Verdict::run;
  if (run && on_node.pods.empty()) return plan_.create_on.push_back(on_node.node);
  std::vector<PodPtr> active;
  bool has_terminal_pod = false;
  for (const PodPtr& pod : on_node.pods) {
    if (pod->deleting()) continue;
    if (api::is_pod_terminal(*pod)) {
      handle_terminal_pod(pod, on_node.node);
      has_terminal_pod = true;
    } else {
      active.push_back(pod);
    }
  }
  // With maxSurge, the new pod need not wait for the old one's deletion.
  if (active.empty() && run && !has_terminal_pod && surge() > 0) {
    return plan_.create_on.push_back(on_node.node);
  }
  remove_duplicates(std::move(active));
}

void DaemonPlanner::handle_terminal_pod(const PodPtr& pod, const std::string& node) {
  if (pod->status().phase() == "Failed") {
    const Duration wait = snapshot_.failure_delay(node);
    if (wait > Duration{}) return keep_earliest(plan_.requeue_after, wait);
  }
  plan_.finished.push_back(pod);
  plan_.removed.push_back(pod);
}

// A node keeps one pod. During a surge it keeps a ready old pod until the new one is available.
void DaemonPlanner::remove_duplicates(std::vector<PodPtr> active) {
  if (active.size() < 2) return;
  // Also if a percentage is zero because no node is eligible.
  if (on_delete() || int_or_percent(strategy_.rolling_update().max_surge(), 1, true, 0) == 0) {
    plan_.removed.insert(plan_.removed.end(), active.begin() + 1, active.end());
    return;
  }
  PodPtr current;
  PodPtr old;
  for (const PodPtr& pod : active) {
    PodPtr& first = updated(pod) ? current : old;
    if (first) {
      plan_.removed.push_back(pod);
    } else {
      first = pod;
    }
  }
  if (current && old && (!api::is_ready(*old) || available(current))) plan_.removed.push_back(old);
}

DaemonPlanner::UpdatedAndOld DaemonPlanner::pods_by_revision(const NodePods& on_node) const {
  UpdatedAndOld pair;
  for (const PodPtr& pod : on_node.pods) {
    if (pod->deleting()) continue;
    PodPtr& slot = updated(pod) ? pair.current : pair.old;
    if (slot) pair.too_many = true;
    slot = pod;
  }
  return pair;
}

// Deletes as many old pods as maxUnavailable allows. sync_node() creates their replacements.
void DaemonPlanner::update_within_unavailable() {
  std::int64_t unavailable = 0;
  std::vector<PodPtr> candidates;
  const auto examine = [&](const NodePods& on_node) {
    if (on_node.verdict != NodeFit::Verdict::run && on_node.pods.empty()) return;
    const UpdatedAndOld pair = pods_by_revision(on_node);
    if (pair.too_many || !pair.current == !pair.old) {
      ++unavailable;
    } else if (pair.current) {
      if (!available(pair.current)) ++unavailable;
    } else if (!available(pair.old)) {
      plan_.removed.push_back(pair.old);  // does not lower availability
      ++unavailable;
    } else {
      candidates.push_back(pair.old);
    }
  };
  std::ranges::for_each(nodes_, examine);
  for (const auto& [name, on_node] : deleted_nodes_) examine(on_node);
  const auto allowed =
      std::clamp<std::int64_t>(unavailable_allowed() - unavailable, 0, std::ssize(candidates));
  plan_.removed.insert(plan_.removed.end(), candidates.begin(), candidates.begin() + allowed);
}

// Creates new pods next to the old ones. sync_node() deletes an old pod once its replacement is
// available.
void DaemonPlanner::update_with_surge() {
  std::int64_t surging = 0;
  std::int64_t now_available = omitted();
  std::vector<std::string> candidates;
  std::vector<PodPtr> misplaced;  // available, on nodes that are no longer eligible
  for (const NodePods& on_node : nodes_) {
    const UpdatedAndOld pair = pods_by_revision(on_node);
    if (pair.too_many) {
      ++surging;
      continue;
    }
    const PodPtr& counted = pair.old ? pair.old : pair.current;
    const bool is_available = counted && available(counted);
    if (is_available) ++now_available;
    if (!pair.old) continue;
    if (pair.current) {
      ++surging;
    } else if (on_node.verdict != NodeFit::Verdict::run) {
      is_available ? misplaced.push_back(pair.old) : plan_.removed.push_back(pair.old);
    } else if (is_available) {
      candidates.push_back(on_node.node);
    } else {
      plan_.create_on.push_back(on_node.node);
    }
  }
  const auto spare = std::clamp<std::int64_t>(now_available - desired_, 0, std::ssize(misplaced));
  plan_.removed.insert(plan_.removed.end(), misplaced.begin(), misplaced.begin() + spare);
  const auto allowed = std::clamp<std::int64_t>(surge() - surging, 0, std::ssize(candidates));
  plan_.create_on.insert(plan_.create_on.end(), candidates.begin(), candidates.begin() + allowed);
}

void DaemonPlanner::compute_status() {
  std::int64_t scheduled = omitted();
  std::int64_t misscheduled = 0;
  std::int64_t ready = omitted();
  std::int64_t now_available = omitted();
  std::int64_t up_to_date = snapshot_.omitted_updated;
  for (const NodePods& on_node : nodes_) {
    if (on_node.pods.empty()) continue;
    if (on_node.verdict != NodeFit::Verdict::run) {
      ++misscheduled;
      continue;
    }
    ++scheduled;
    const PodPtr& pod = on_node.pods.front();
    if (api::is_ready(*pod)) ++ready;
    if (available(pod)) ++now_available;
    if (updated(pod)) ++up_to_date;
  }
  plan_.status = Document(set_.status());
  plan_.status.edit()
      .set_current_number_scheduled(scheduled)
      .set_number_misscheduled(misscheduled)
      .set_desired_number_scheduled(desired_)
      .set_number_ready(ready)
      .set_observed_generation(omit_empty(set_.generation()))
      .set_updated_number_scheduled(omit_empty(up_to_date))
      .set_number_available(omit_empty(now_available))
      .set_number_unavailable(omit_empty(desired_ - now_available));
}

}  // namespace

DaemonPlan plan_daemon_set(const DaemonSetSnapshot& snapshot, WallTime now) {
  return DaemonPlanner(snapshot, now).run();
}

}  // namespace skiff::controllers
