#include "cycle.hpp"

namespace skiff::scheduler {
namespace {
constexpr const char* kOtherNode = "node(s) didn't match Pod's node affinity/selector";
constexpr std::size_t kMaxTemplates = 16;  // each is updated when a pod is added or removed
}  // namespace

Cycle::Cycle(const Framework& framework, const PodInfo& pod, const Snapshot& snapshot)
    : framework_(framework), snapshot_(snapshot), pod_(&pod), state_(framework.plugins_.size()) {
  for (const auto& plugin : framework.plugins_) plugin->prepare(state_, pod, snapshot);
  for (std::size_t i = 0; i < framework.filters_.size(); ++i) all_.push_back(i);
  choose_filters();
}

void Cycle::next(const PodInfo& pod) {
  pod_ = &pod;
  nominated_node_ = snapshot_.nominated_node_of(pod.uid);
  for (std::size_t slot = 0; slot < framework_.plugins_.size(); ++slot) {
    const Plugin& plugin = *framework_.plugins_[slot];
    if (plugin.sharing() != Sharing::nothing) continue;
    state_.set(slot, nullptr);
    plugin.prepare(state_, pod, snapshot_);
  }
  // Reasons can contain pod-specific names, such as a claim's, so bound the cache.
  constexpr std::size_t kMaxRefusals = 64;
  if (rejections_.size() > kMaxRefusals) {
    rejections_.clear();
    filter_results_.clear();
  }
  filter_results_.resize(snapshot_.nodes().size(), kUnknown);
  scored_.resize(filter_results_.size());
  scores_.resize(framework_.scorers_.size());
  choose_filters();
}

bool Cycle::keeps(const Plugin& plugin) const {
  return !filter_results_.empty() && plugin.sharing() == Sharing::results;
}

void Cycle::choose_filters() {
  kept_.clear();
  uncached_filters_.clear();
  // A pod that is only nominated is in no state yet, and may have something against this one.
  const bool may_skip = !snapshot_.nominates_anti_affinity();
  for (const std::size_t i : all_) {
    const FilterPlugin& plugin = *framework_.filters_[i];
    if (keeps(plugin)) {
      kept_.push_back(i);
    } else if (!may_skip || !plugin.skips(state_, *pod_)) {
      uncached_filters_.push_back(i);
    }
  }
}

void Cycle::moved(const PodInfo& other, const NodeInfo& node, int change) {
  for (const auto& plugin : framework_.plugins_) {
    if (plugin->sharing() != Sharing::nothing) plugin->moved(state_, *pod_, other, node, change);
  }
  touched(node);
}

void Cycle::touched(const NodeInfo& node) {
  if (filter_results_.empty()) return;
  filter_results_[node.position] = kUnknown;
  scored_[node.position] = 0;
  if (!evictions_.empty()) evictions_[node.position].reset();
}

std::shared_ptr<const Eviction>* Cycle::eviction(const NodeInfo& node) {
  if (filter_results_.empty() || !uncached_filters_.empty() || &node == nominated_node_)
    return nullptr;
  evictions_.resize(filter_results_.size());
  return &evictions_[node.position];
}

void Cycle::add(NodeInfo& node, const PodInfoPtr& other) {
  node.add_pod(other);
  for (const auto& plugin : framework_.plugins_) plugin->moved(state_, *pod_, *other, node, 1);
}

void Cycle::remove(NodeInfo& node, const PodInfo& other) {
  const PodInfoPtr removed = node.remove_pod(other.uid);
  if (!removed) return;
  for (const auto& plugin : framework_.plugins_) plugin->moved(state_, *pod_, *removed, node, -1);
}

Cycle::FilterResult Cycle::first_rejection(const Filters& filters, const NodeInfo& node) {
  for (const std::size_t i : filters) {
    Status verdict = framework_.filters_[i]->filter(state_, *pod_, node);
    if (verdict.fits) continue;
    auto known = std::ranges::find_if(
        rejections_, [&](const Rejection& r) { return r.filter == i && r.verdict == verdict; });
    if (known == rejections_.end()) known = rejections_.insert(known, {std::move(verdict), i});
    return static_cast<FilterResult>(known - rejections_.begin());
  }
  return kFits;
}

Cycle::FilterResult Cycle::with_nominated_pods(const Filters& filters, NodeInfo& node) {
  if (node.nominated.empty()) return first_rejection(filters, node);
  std::vector<PodInfoPtr> promised;
  for (const PodInfoPtr& other : node.nominated) {
    if (other->uid != pod_->uid && other->priority >= pod_->priority) promised.push_back(other);
  }
  for (const PodInfoPtr& other : promised) add(node, other);
  const FilterResult result = first_rejection(filters, node);
  for (const PodInfoPtr& other : promised) remove(node, *other);
  // Nominated pods may never be bound, so the pod must also fit without them.
  return result != kFits || promised.empty() ? result : first_rejection(filters, node);
}

Status Cycle::filter(NodeInfo& node) {
  const FilterResult result = with_nominated_pods(all_, node);
  return result == kFits ? Status::yes() : rejections_[result].verdict;
}

Cycle::FilterResult Cycle::filter_result_for(std::size_t position) {
  NodeInfo& node = *snapshot_.nodes()[position];
  if (kept_.empty()) return with_nominated_pods(uncached_filters_, node);
  if (&node == nominated_node_) return with_nominated_pods(all_, node);
  FilterResult& kept = filter_results_[position];
  if (kept == kUnknown) kept = with_nominated_pods(kept_, node);
  if (uncached_filters_.empty()) return kept;
  if (kept == kFits) return with_nominated_pods(uncached_filters_, node);
  // The reason is that of the first filter that has one.
  return rejections_[kept].filter < uncached_filters_.front() ? kept
                                                              : with_nominated_pods(all_, node);
}

Search Cycle::search(std::uint64_t tie_breaker) {
  Search out;
  const auto& nodes = snapshot_.nodes();
  // False when no other node can help.
  const auto inspect = [&](std::size_t position) {
    const FilterResult result = filter_result_for(position);
    if (result == kFits) {
      out.fitting.push_back(nodes[position]);
      return true;
    }
    Rejection& rejection = rejections_[result];
    ++rejection.nodes;
    if (!rejection.verdict.lasting) out.crowded.push_back(nodes[position]);
    return !rejection.verdict.for_all;
  };
  for (Rejection& rejection : rejections_) rejection.nodes = 0;
  if (pod_->pinned_nodes.empty() && !nodes.empty()) {
    const std::size_t enough = framework_.enough(nodes.size());
    // Start at a varying place, so that sampling in large clusters does not always see the same
    // nodes.
    const std::size_t start = tie_breaker % nodes.size();
    for (std::size_t i = start; i < start + nodes.size() && out.fitting.size() < enough; ++i) {
      if (!inspect(i < nodes.size() ? i : i - nodes.size())) break;
    }
  } else {
    std::size_t seen = 0;
    for (const std::string& name : pod_->pinned_nodes) {
      const NodeInfo* node = snapshot_.find(name);
      if (node == nullptr || node->position == NodeInfo::kNoDomain) continue;
      ++seen;
      if (!inspect(node->position)) break;
    }
    if (nodes.size() > seen) out.reasons[kOtherNode] += nodes.size() - seen;
    out.retry_on = change::node_added;
  }
  for (const Rejection& rejection : rejections_) {
    if (rejection.nodes == 0) continue;
    const Changes retry_on = framework_.filters_[rejection.filter]->retry_on();
    if (rejection.verdict.for_all) {
      return {{}, {}, {{rejection.verdict.reasons.front(), nodes.size()}}, retry_on};
    }
    out.retry_on |= retry_on;
    for (const std::string& reason : rejection.verdict.reasons)
      out.reasons[reason] += rejection.nodes;
  }
  return out;
}

std::vector<std::int64_t> Cycle::totals(const std::vector<NodeInfo*>& nodes) {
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
  for (std::size_t s = 0; s < framework_.scorers_.size(); ++s) {
    const auto [plugin, weight] = framework_.scorers_[s];
    if (keeps(*plugin)) {
      std::vector<std::int64_t>& kept = scores_[s];
      kept.resize(scored_.size());
      for (const NodeInfo* node : stale) kept[node->position] = plugin->score(state_, *pod_, *node);
      for (std::size_t i = 0; i < count; ++i) scores[i] = kept[positions[i]];
    } else {
      if (plugin->skips(state_, *pod_)) continue;
      for (std::size_t i = 0; i < count; ++i) scores[i] = plugin->score(state_, *pod_, *nodes[i]);
    }
    plugin->normalize(state_, *pod_, view, scores);
    for (std::size_t i = 0; i < count; ++i) out[i] += weight * scores[i];
  }
  return out;
}

Placement Cycle::place(std::uint64_t tie_breaker) {
  // The nominated node, on which pods were preempted for this one.
  NodeInfo* own = pod_->nominated_node.empty() ? nullptr : snapshot_.find(pod_->nominated_node);
  if (own != nullptr && own->position != NodeInfo::kNoDomain && filter(*own).fits) {
    return {own, {}, {}};
  }
  Search found = search(tie_breaker);
  if (found.fitting.empty()) {
    return {nullptr, unschedulable_message(snapshot_.nodes().size(), found.reasons),
            std::move(found.crowded), found.retry_on};
  }
  if (found.fitting.size() == 1) return {found.fitting.front(), {}, {}};
  return {found.fitting[pick(totals(found.fitting), tie_breaker)], {}, {}};
}

Templates::Templates(const Framework& framework, Snapshot& snapshot)
    : framework_(framework), snapshot_(snapshot) {
  snapshot.add_observer(*this);
}

Cycle& Templates::cycle_for(const PodInfoPtr& pod) {
  const auto known =
      std::ranges::find_if(recent_, [&](const Entry& e) { return e.pod->same_template(*pod); });
  if (known != recent_.end()) {
    recent_.splice(recent_.begin(), recent_, known);
    known->cycle.next(*pod);
    known->pod = pod;
  } else {
    if (recent_.size() == kMaxTemplates) recent_.pop_back();
    recent_.push_front({pod, Cycle(framework_, *pod, snapshot_)});
  }
  return recent_.front().cycle;
}

void Templates::moved(const PodInfo& pod, const NodeInfo& node, int change) {
  for (Entry& entry : recent_) entry.cycle.moved(pod, node, change);
}

void Templates::touched(const NodeInfo& node) {
  for (Entry& entry : recent_) entry.cycle.touched(node);
}

}  // namespace skiff::scheduler
