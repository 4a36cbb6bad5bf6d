#include "apps/daemon_tally.hpp"

#include <ranges>

#include "apps/revisions.hpp"

namespace skiff::controllers {

DaemonTally::DaemonTally(Ptr<appsv1::DaemonSet> set, api::LabelSelector selector,
                         std::vector<PodPtr> pods, std::set<std::string> nodes)
    : OwnerTally(std::move(set), std::move(selector), std::move(pods)),
      fit_(owner().spec().template_().spec()),
      to_examine_(std::move(nodes)) {}

void DaemonTally::set(const std::string& name, const PodPtr& pod) {
  if (const auto node = node_of_.extract(name)) {
    const auto pods = pods_on_.find(node.mapped());
    add_count(revisions_, pods->second.at(name)->labels()[kRevisionLabel], -1);
    pods->second.erase(name);
    if (pods->second.empty()) pods_on_.erase(pods);
    node_changed(node.mapped());
  }
  if (!classify(name, pod)) return;
  const std::string& node = node_of_.emplace(name, target_node(*pod)).first->second;
  pods_on_[node].emplace(name, pod);
  add_count(revisions_, pod->labels()[kRevisionLabel], 1);
  node_changed(node);
}

void DaemonTally::node_changed(const std::string& node) {
  updated_.erase(node);
  outdated_.erase(node);
  to_examine_.insert(node);
}

bool DaemonTally::try_skip(const std::string& name, const Ptr<corev1::Node>& node,
                           const DaemonSetSnapshot& snapshot, WallTime now) {
  const bool eligible = node && fit_(*node) == NodeFit::Verdict::run;
  const auto pods = pods_on_.find(name);
  if (pods == pods_on_.end()) return !eligible;
  if (!eligible || pods->second.size() > 1) return false;
  const corev1::Pod pod = *pods->second.begin()->second;
  const Duration min_ready = std::chrono::seconds(owner().spec().min_ready_seconds());
  if (!pod_active(pod) || !pod_available(pod, min_ready, now)) return false;
  (snapshot.is_updated(pod) ? updated_ : outdated_).insert(name);
  return true;
}

void DaemonTally::fill(DaemonSetSnapshot& snapshot, const FindNode& find_node, WallTime now) {
  // An available pod stays so, unless the clock is set back.
  if (snapshot.hash != hash_ || snapshot.duplicate_hashes != duplicate_hashes_ ||
      now < last_fill_) {
    to_examine_.merge(updated_);
    to_examine_.merge(outdated_);
  }
  hash_ = snapshot.hash;
  duplicate_hashes_ = snapshot.duplicate_hashes;
  last_fill_ = now;
  std::erase_if(to_examine_, [&](const std::string& name) {
    return try_skip(name, find_node(name), snapshot, now);
  });
  // A rolling update takes the outdated nodes in this order.
  const std::size_t next = std::min(outdated_.size(), kDaemonSetBurst);
  std::vector<std::string> names;
  std::ranges::merge(to_examine_, std::views::take(outdated_, static_cast<std::ptrdiff_t>(next)),
                     std::back_inserter(names));
  snapshot.omitted_updated = std::ssize(updated_);
  snapshot.omitted_outdated = static_cast<std::int64_t>(outdated_.size() - next);
  for (const std::string& name : names) {
    if (auto node = find_node(name)) snapshot.nodes.push_back(std::move(node));
    const auto pods = pods_on_.find(name);
    if (pods == pods_on_.end()) continue;
    for (const auto& [pod_name, pod] : pods->second) snapshot.pods.push_back(pod);
  }
}

}  // namespace skiff::controllers
