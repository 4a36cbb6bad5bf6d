// Plans a DaemonSet's pod changes and status.
#include <unordered_map>

#include "apps/daemon_set.hpp"
#include "apps/revisions.hpp"

namespace skiff::controllers {
namespace {

// One node with the set's pods on it, the oldest first, bound ones before others.
struct NodePods {
  std::string node;
  NodeFit::Verdict verdict = NodeFit::Verdict::no;
  std::vector<ObjectPtr> pods;
};

bool older(const ObjectPtr& a, const ObjectPtr& b) {
  const auto rank = [](const api::Object& pod) {
    return std::tuple(pod["spec"]["nodeName"].as_string().empty(), created_at(pod), pod.name());
  };
  return rank(*a) < rank(*b);
}

class DaemonPlanner {
 public:
  DaemonPlanner(const DaemonView& view, WallTime now)
      : view_(view),
        set_(*view.set),
        strategy_(set_["spec"]["updateStrategy"]),
        now_(now),
        min_ready_(std::chrono::seconds(set_["spec"]["minReadySeconds"].as_int())) {
    group_by_node();
  }

  DaemonPlan run() {
    for (const NodePods& place : places_) sync_node(place);
    const bool settled = plan_.create_on.empty() && plan_.removed.empty();
    if (settled && strategy_["type"].as_string() != "OnDelete") {
      surge() > 0 ? update_with_surge() : update_within_unavailable();
    }
    write_status();
    return std::move(plan_);
  }

 private:
  // The pods on a node that are not being deleted: one with the present template, one without.
  struct Pair {
    ObjectPtr fresh;
    ObjectPtr old;
    bool too_many = false;  // left to sync_node()
  };

  void group_by_node();
  void sync_node(const NodePods& place);
  void handle_failed_pod(const ObjectPtr& pod, const std::string& node);
  void prune(std::vector<ObjectPtr> running);
  void update_within_unavailable();
  void update_with_surge();
  void write_status();

  bool updated(const ObjectPtr& pod) const { return view_.is_updated(*pod); }
  std::int64_t omitted() const { return view_.omitted_updated + view_.omitted_outdated; }
  bool available(const ObjectPtr& pod) {
    return pod_available(pod->root(), min_ready_, now_, &plan_.requeue_after);
  }
  Pair pair_on(const NodePods& place) const;
  std::int64_t rolling(const char* field) const {
    if (strategy_["type"].as_string() == "OnDelete") return 0;
    return int_or_percent(strategy_["rollingUpdate"][field], desired_, true, 0);
  }
  std::int64_t surge() const { return rolling("maxSurge"); }
  std::int64_t unavailable_allowed() const {
    return std::max<std::int64_t>(surge() == 0 ? 1 : 0, rolling("maxUnavailable"));
  }

  const DaemonView& view_;
  const api::Object& set_;
  const Value& strategy_;
  WallTime now_;
  Duration min_ready_;
  std::vector<NodePods> places_;
  std::int64_t desired_ = omitted();  // nodes that are to have a pod
  DaemonPlan plan_;
};

void DaemonPlanner::group_by_node() {
  const NodeFit fit(daemon_spec(set_["spec"]["template"]["spec"]));
  std::unordered_map<std::string, std::size_t> at;
  for (const ObjectPtr& node : view_.nodes) {
    at.emplace(node->name(), places_.size());
    places_.push_back({node->name(), fit(*node), {}});
    if (places_.back().verdict == NodeFit::Verdict::run) ++desired_;
  }
  for (const ObjectPtr& pod : view_.pods) {
    if (api::is_pod_terminal(pod->root()) && pod->deleting()) continue;  // treat as deleted
    const auto place = at.find(daemon_node(pod->root()));
    if (place != at.end()) {
      places_[place->second].pods.push_back(pod);
    } else if ((*pod)["spec"]["nodeName"].as_string().empty() && !pod->deleting()) {
      plan_.removed.push_back(pod);  // pending on a deleted node
    }
  }
  for (NodePods& place : places_) std::ranges::sort(place.pods, older);
}

// Makes a pod where there ought to be one, deletes those that ought not to be.
void DaemonPlanner::sync_node(const NodePods& place) {
  if (place.verdict == NodeFit::Verdict::no) {
    for (const ObjectPtr& pod : place.pods) {
      if (!pod->deleting()) plan_.removed.push_back(pod);
    }
    return;
  }
  const bool run = place.verdict == NodeFit::Verdict::run;
  if (run && place.pods.empty()) return plan_.create_on.push_back(place.node);
  std::vector<ObjectPtr> running;
  bool failed = false;
  for (const ObjectPtr& pod : place.pods) {
    if (pod->deleting()) continue;
    if (api::is_pod_terminal(pod->root())) {
      handle_failed_pod(pod, place.node);
      failed = true;
    } else {
      running.push_back(pod);
    }
  }
  // With maxSurge, the new pod need not wait for the old one's deletion.
  if (running.empty() && run && !failed && surge() > 0) {
    return plan_.create_on.push_back(place.node);
  }
  prune(std::move(running));
}

void DaemonPlanner::handle_failed_pod(const ObjectPtr& pod, const std::string& node) {
  if ((*pod)["status"]["phase"].as_string() == "Failed") {
    const Duration wait = view_.failure_delay(node);
    if (wait > Duration{}) {
      if (!plan_.requeue_after || wait < *plan_.requeue_after) plan_.requeue_after = wait;
      return;
    }
    plan_.failed.push_back(pod);
  }
  plan_.removed.push_back(pod);
}

// One pod a node; with a surge two for a moment, an old one that is ready and its successor.
void DaemonPlanner::prune(std::vector<ObjectPtr> running) {
  if (running.size() < 2) return;
  if (surge() == 0) {
    plan_.removed.insert(plan_.removed.end(), running.begin() + 1, running.end());
    return;
  }
  ObjectPtr fresh;
  ObjectPtr old;
  for (const ObjectPtr& pod : running) {
    ObjectPtr& first = updated(pod) ? fresh : old;
    if (first) {
      plan_.removed.push_back(pod);
    } else {
      first = pod;
    }
  }
  if (fresh && old && (!api::is_ready(old->root()) || available(fresh)))
    plan_.removed.push_back(old);
}

DaemonPlanner::Pair DaemonPlanner::pair_on(const NodePods& place) const {
  Pair pair;
  for (const ObjectPtr& pod : place.pods) {
    if (pod->deleting()) continue;
    ObjectPtr& slot = updated(pod) ? pair.fresh : pair.old;
    if (slot) pair.too_many = true;
    slot = pod;
  }
  return pair;
}

// Deletes old pods, as many as may be missing at once; sync_node() makes their successors.
void DaemonPlanner::update_within_unavailable() {
  std::int64_t missing = 0;
  std::vector<ObjectPtr> candidates;
  for (const NodePods& place : places_) {
    if (place.verdict != NodeFit::Verdict::run && place.pods.empty()) continue;
    const Pair pair = pair_on(place);
    if (pair.too_many || (pair.fresh == nullptr) == (pair.old == nullptr)) {
      ++missing;
    } else if (pair.fresh) {
      if (!available(pair.fresh)) ++missing;
    } else if (!available(pair.old)) {
      plan_.removed.push_back(pair.old);  // nothing is lost by it
      ++missing;
    } else {
      candidates.push_back(pair.old);
    }
  }
  const auto allowed = static_cast<std::size_t>(
      std::clamp<std::int64_t>(unavailable_allowed() - missing, 0, std::ssize(candidates)));
  plan_.removed.insert(plan_.removed.end(), candidates.begin(),
                       candidates.begin() + static_cast<std::ptrdiff_t>(allowed));
}

// Creates new pods next to the old ones. sync_node() deletes an old pod once its replacement is
// available.
void DaemonPlanner::update_with_surge() {
  std::int64_t surging = 0;
  std::int64_t now_available = omitted();
  std::vector<std::string> candidates;
  std::vector<ObjectPtr> misplaced;  // available, on nodes that are none for it any more
  for (const NodePods& place : places_) {
    const Pair pair = pair_on(place);
    if (pair.too_many) {
      ++surging;
      continue;
    }
    const ObjectPtr& counted = pair.old ? pair.old : pair.fresh;
    const bool up = counted && available(counted);
    if (up) ++now_available;
    if (!pair.old) continue;
    if (pair.fresh) {
      ++surging;
    } else if (place.verdict != NodeFit::Verdict::run) {
      up ? misplaced.push_back(pair.old) : plan_.removed.push_back(pair.old);
    } else if (up) {
      candidates.push_back(place.node);
    } else {
      plan_.create_on.push_back(place.node);
    }
  }
  const auto spare = std::clamp<std::int64_t>(now_available - desired_, 0, std::ssize(misplaced));
  plan_.removed.insert(plan_.removed.end(), misplaced.begin(), misplaced.begin() + spare);
  const auto allowed = std::clamp<std::int64_t>(surge() - surging, 0, std::ssize(candidates));
  plan_.create_on.insert(plan_.create_on.end(), candidates.begin(), candidates.begin() + allowed);
}

void DaemonPlanner::write_status() {
  std::int64_t scheduled = omitted();
  std::int64_t misscheduled = 0;
  std::int64_t ready = omitted();
  std::int64_t now_available = omitted();
  std::int64_t fresh = view_.omitted_updated;
  for (const NodePods& place : places_) {
    if (place.pods.empty()) continue;
    if (place.verdict != NodeFit::Verdict::run) {
      ++misscheduled;
      continue;
    }
    ++scheduled;
    const ObjectPtr& pod = place.pods.front();
    if (api::is_ready(pod->root())) ++ready;
    if (available(pod)) ++now_available;
    if (updated(pod)) ++fresh;
  }
  Value status = set_["status"];
  status.set("currentNumberScheduled", scheduled);
  status.set("numberMisscheduled", misscheduled);
  status.set("desiredNumberScheduled", desired_);
  status.set("numberReady", ready);
  set_count(status, "observedGeneration", set_.generation());
  set_count(status, "updatedNumberScheduled", fresh);
  set_count(status, "numberAvailable", now_available);
  set_count(status, "numberUnavailable", desired_ - now_available);
  plan_.status = std::move(status);
}

}  // namespace

bool DaemonView::is_updated(const api::Object& pod) const {
  const std::string& label = pod.labels()[kRevisionLabel].as_string();
  return label == hash || same.contains(label);
}

DaemonPlan plan_daemon_set(const DaemonView& view, WallTime now) {
  return DaemonPlanner(view, now).run();
}

}  // namespace skiff::controllers
