#include "cycle.hpp"

#include <fmt/format.h>

namespace skiff::scheduler {
namespace {
constexpr const char* kNotPinnedNode = "node(s) didn't satisfy plugin(s) [NodeAffinity]";
constexpr std::size_t kMaxTemplates = 16;  // each is updated when a pod is added or removed
}  // namespace

SchedulingCycle::SchedulingCycle(const Framework& framework, const PodInfo& pod,
                                 const Snapshot& snapshot)
    : framework_(framework), snapshot_(snapshot), pod_(&pod), state_(framework.plugins_.size()) {
  for (const auto& plugin : framework.plugins_) plugin->pre_filter(state_, pod, snapshot);
  for (std::size_t i = 0; i < framework.filter_plugins_.size(); ++i) all_filters_.push_back(i);
  choose_filters();
}

void SchedulingCycle::reuse_for(const PodInfo& pod) {
  pod_ = &pod;
  nominated_node_ = snapshot_.nominated_node_of(pod.uid);
  for (std::size_t slot = 0; slot < framework_.plugins_.size(); ++slot) {
    const Plugin& plugin = *framework_.plugins_[slot];
    if (plugin.reuse() != Reuse::nothing) continue;
    state_.write(slot, nullptr);
    plugin.pre_filter(state_, pod, snapshot_);
  }
  // Reasons can contain pod-specific names, such as a claim's, so bound the cache.
  constexpr std::size_t kMaxRejections = 64;
  if (rejections_.size() > kMaxRejections) {
    rejections_.clear();
    filter_results_.clear();
  }
  filter_results_.resize(snapshot_.nodes().size(), kUnknown);
  scored_.resize(filter_results_.size());
  scores_.resize(framework_.score_plugins_.size());
  choose_filters();
}

bool SchedulingCycle::caches(const Plugin& plugin) const {
  return !filter_results_.empty() && plugin.reuse() == Reuse::results;
}

void SchedulingCycle::choose_filters() {
  cached_filters_.clear();
  uncached_filters_.clear();
  // No plugin's state includes nominated pods, whose anti-affinity may still reject this pod.
  const bool may_skip = !snapshot_.has_nominated_anti_affinity();
  for (const std::size_t i : all_filters_) {
    const FilterPlugin& plugin = *framework_.filter_plugins_[i];
    if (caches(plugin)) {
      cached_filters_.push_back(i);
    } else if (!may_skip || !plugin.should_skip(state_, *pod_)) {
      uncached_filters_.push_back(i);
    }
  }
}

void SchedulingCycle::pod_count_changed(const PodInfo& other, const NodeInfo& node, int delta) {
  for (const auto& plugin : framework_.plugins_) {
    if (plugin->reuse() != Reuse::nothing)
      plugin->update_with_pod(state_, *pod_, other, node, delta);
  }
  invalidate(node);
}

void SchedulingCycle::invalidate(const NodeInfo& node) {
  if (filter_results_.empty()) return;
  filter_results_[node.position] = kUnknown;
  scored_[node.position] = 0;
  if (!candidates_.empty()) candidates_[node.position].reset();
}

std::shared_ptr<const PreemptionCandidate>* SchedulingCycle::cached_candidate(
    const NodeInfo& node) {
  if (filter_results_.empty() || !uncached_filters_.empty() || &node == nominated_node_)
    return nullptr;
  candidates_.resize(filter_results_.size());
  return &candidates_[node.position];
}

void SchedulingCycle::add_pod(NodeInfo& node, const PodInfoPtr& other) {
  node.add_pod(other);
  for (const auto& plugin : framework_.plugins_)
    plugin->update_with_pod(state_, *pod_, *other, node, 1);
}

void SchedulingCycle::remove_pod(NodeInfo& node, const PodInfo& other) {
  const PodInfoPtr removed = node.remove_pod(other.uid);
  if (!removed) return;
  for (const auto& plugin : framework_.plugins_)
    plugin->update_with_pod(state_, *pod_, *removed, node, -1);
}

SchedulingCycle::FilterResult SchedulingCycle::run_filters(const Filters& filters,
                                                           const NodeInfo& node) {
  for (const std::size_t i : filters) {
    Status status = framework_.filter_plugins_[i]->filter(state_, *pod_, node);
    if (status.is_success()) continue;
    auto known = std::ranges::find_if(
        rejections_, [&](const Rejection& r) { return r.filter == i && r.status == status; });
    if (known == rejections_.end()) known = rejections_.insert(known, {std::move(status), i});
    return static_cast<FilterResult>(known - rejections_.begin());
  }
  return kFits;
}

SchedulingCycle::FilterResult SchedulingCycle::run_filters_with_nominated_pods(
    const Filters& filters, NodeInfo& node) {
  if (node.nominated_pods.empty()) return run_filters(filters, node);
  std::vector<PodInfoPtr> nominated;
  for (const PodInfoPtr& other : node.nominated_pods) {
    if (other->uid != pod_->uid && other->priority >= pod_->priority) nominated.push_back(other);
  }
  for (const PodInfoPtr& other : nominated) add_pod(node, other);
  const FilterResult result = run_filters(filters, node);
  for (const PodInfoPtr& other : nominated) remove_pod(node, *other);
  // Nominated pods may never be bound, so the pod must also fit without them.
  return result != kFits || nominated.empty() ? result : run_filters(filters, node);
}

Status SchedulingCycle::filter(NodeInfo& node) {
  const FilterResult result = run_filters_with_nominated_pods(all_filters_, node);
  return result == kFits ? Status::success() : rejections_[result].status;
}

SchedulingCycle::FilterResult SchedulingCycle::filter_result_for(std::size_t position) {
  NodeInfo& node = *snapshot_.nodes()[position];
  if (cached_filters_.empty()) return run_filters_with_nominated_pods(uncached_filters_, node);
  if (&node == nominated_node_) return run_filters_with_nominated_pods(all_filters_, node);
  FilterResult& cached = filter_results_[position];
  if (cached == kUnknown) cached = run_filters_with_nominated_pods(cached_filters_, node);
  if (uncached_filters_.empty()) return cached;
  if (cached == kFits) return run_filters_with_nominated_pods(uncached_filters_, node);
  // Report the first filter that rejects the node, which may be an uncached one.
  return rejections_[cached].filter < uncached_filters_.front()
             ? cached
             : run_filters_with_nominated_pods(all_filters_, node);
}

FilterOutcome SchedulingCycle::find_nodes_that_fit(std::uint64_t tie_breaker) {
  FilterOutcome out;
  const auto& nodes = snapshot_.nodes();
  for (const FilterPlugin* plugin : framework_.filter_plugins_) {
    const std::string reason = plugin->pre_filter_rejection(state_);
    if (reason.empty() || nodes.empty()) continue;
    out.retry_on = plugin->events_to_register();
    out.message = fmt::format("0/{} nodes are available: {}.", nodes.size(), reason);
    return out;
  }
  // Returns false if the remaining nodes need not be filtered.
  const auto filter_node = [&](std::size_t position) {
    const FilterResult result = filter_result_for(position);
    if (result == kFits) {
      out.feasible.push_back(nodes[position]);
      return true;
    }
    Rejection& rejection = rejections_[result];
    ++rejection.nodes;
    if (rejection.status.code == StatusCode::unschedulable)
      out.preemption_nodes.push_back(nodes[position]);
    return rejection.status.code != StatusCode::error;
  };
  for (Rejection& rejection : rejections_) rejection.nodes = 0;
  if (pod_->pinned_nodes.empty() && !nodes.empty()) {
    const std::size_t nodes_to_find = framework_.nodes_to_find(nodes.size());
    // Start at a varying place, so that sampling in large clusters does not always see the same
    // nodes.
    const std::size_t start = tie_breaker % nodes.size();
    for (std::size_t i = start; i < start + nodes.size() && out.feasible.size() < nodes_to_find;
         ++i) {
      if (!filter_node(i < nodes.size() ? i : i - nodes.size())) break;
    }
  } else {
    std::size_t seen = 0;
    for (const std::string& name : pod_->pinned_nodes) {
      const NodeInfo* node = snapshot_.find(name);
      if (node == nullptr || !node->exists()) continue;
      ++seen;
      if (!filter_node(node->position)) break;
    }
    if (nodes.size() > seen) out.reasons[kNotPinnedNode] += nodes.size() - seen;
    out.retry_on = cluster_event::node_added;
  }
  for (const Rejection& rejection : rejections_) {
    if (rejection.nodes == 0) continue;
    const FilterPlugin& plugin = *framework_.filter_plugins_[rejection.filter];
    const ClusterEvents retry_on = plugin.events_to_register();
    if (rejection.status.code == StatusCode::error) {
      const std::string message = fmt::format("running \"{}\" filter plugin: {}", plugin.name(),
                                              rejection.status.message());
      return {{}, {}, {}, retry_on, message, true};
    }
    out.retry_on |= retry_on;
    for (const std::string& reason : rejection.status.reasons)
      out.reasons[reason] += rejection.nodes;
  }
  return out;
}

std::vector<std::int64_t> SchedulingCycle::prioritize_nodes(const std::vector<NodeInfo*>& nodes) {
  const std::size_t count = nodes.size();
  const std::vector<const NodeInfo*> view(nodes.begin(), nodes.end());
  std::vector<std::size_t> positions(count);
  std::vector<const NodeInfo*> stale;
  for (std::size_t i = 0; i < count && !scored_.empty(); ++i) {
    positions[i] = nodes[i]->position;
    if (std::exchange(scored_[positions[i]], 1) == 0) stale.push_back(nodes[i]);
  }
  std::vector<std::int64_t> out(count);
  std::vector<std::int64_t> scores(count);
  for (std::size_t s = 0; s < framework_.score_plugins_.size(); ++s) {
    const auto [plugin, weight] = framework_.score_plugins_[s];
    if (caches(*plugin)) {
      std::vector<std::int64_t>& cached = scores_[s];
      cached.resize(scored_.size());
      for (const NodeInfo* node : stale)
        cached[node->position] = plugin->score(state_, *pod_, *node);
      for (std::size_t i = 0; i < count; ++i) scores[i] = cached[positions[i]];
    } else {
      if (plugin->should_skip(state_, *pod_)) continue;
      for (std::size_t i = 0; i < count; ++i) scores[i] = plugin->score(state_, *pod_, *nodes[i]);
    }
    plugin->normalize_score(state_, *pod_, view, scores);
    for (std::size_t i = 0; i < count; ++i) out[i] += weight * scores[i];
  }
  return out;
}

ScheduleResult SchedulingCycle::unschedulable(FilterOutcome found) const {
  if (found.message.empty())
    found.message = unschedulable_message(snapshot_.nodes().size(), found.reasons);
  return {nullptr, found.message, std::move(found.preemption_nodes), found.retry_on,
          {},      found.error};
}

ScheduleResult SchedulingCycle::schedule_pod(std::uint64_t tie_breaker) {
  // The nominated node, on which pods were preempted for this one.
  NodeInfo* nominated = snapshot_.find(pod_->nominated_node);
  if (nominated != nullptr && nominated->exists() && filter(*nominated).is_success()) {
    return {nominated, {}, {}};
  }
  FilterOutcome found = find_nodes_that_fit(tie_breaker);
  if (found.feasible.empty()) return unschedulable(std::move(found));
  if (found.feasible.size() == 1) return {found.feasible.front(), {}, {}};
  return {found.feasible[select_host(prioritize_nodes(found.feasible), tie_breaker)], {}, {}};
}

CycleCache::CycleCache(const Framework& framework, Snapshot& snapshot)
    : framework_(framework), snapshot_(snapshot) {
  snapshot.add_observer(*this);
}

SchedulingCycle& CycleCache::cycle_for(const PodInfoPtr& pod) {
  const auto known =
      std::ranges::find_if(recent_, [&](const Entry& e) { return e.pod->same_template(*pod); });
  if (known != recent_.end()) {
    recent_.splice(recent_.begin(), recent_, known);
    known->cycle.reuse_for(*pod);
    known->pod = pod;
  } else {
    if (recent_.size() == kMaxTemplates) recent_.pop_back();
    recent_.push_front({pod, SchedulingCycle(framework_, *pod, snapshot_)});
  }
  return recent_.front().cycle;
}

void CycleCache::pod_count_changed(const PodInfo& pod, const NodeInfo& node, int delta) {
  for (Entry& entry : recent_) entry.cycle.pod_count_changed(pod, node, delta);
}

void CycleCache::nominations_or_victims_changed(const NodeInfo& node) {
  for (Entry& entry : recent_) entry.cycle.invalidate(node);
}

}  // namespace skiff::scheduler
