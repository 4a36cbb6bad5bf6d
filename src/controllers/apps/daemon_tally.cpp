#include "apps/daemon_tally.hpp"

#include <ranges>

#include "apps/revisions.hpp"

namespace skiff::controllers {

DaemonTally::DaemonTally(ObjectPtr set, api::LabelSelector selector, std::vector<ObjectPtr> pods,
                         std::set<std::string> nodes)
    : OwnerTally(std::move(set), std::move(selector), std::move(pods)),
      fit_(daemon_spec(owner()["spec"]["template"]["spec"])),
      unsettled_(std::move(nodes)) {}

void DaemonTally::set(const std::string& name, const ObjectPtr& pod) {
  if (const auto node = node_of_.extract(name)) {
    const auto pods = pods_on_.find(node.mapped());
    add_count(revisions_, pods->second.at(name)->labels()[kRevisionLabel].as_string(), -1);
    pods->second.erase(name);
    if (pods->second.empty()) pods_on_.erase(pods);
    node_changed(node.mapped());
  }
  if (!keeps(name, pod)) return;
  const std::string& node = node_of_.emplace(name, daemon_node(pod->root())).first->second;
  pods_on_[node].emplace(name, pod);
  add_count(revisions_, pod->labels()[kRevisionLabel].as_string(), 1);
  node_changed(node);
}

void DaemonTally::node_changed(const std::string& node) {
  updated_.erase(node);
  outdated_.erase(node);
  unsettled_.insert(node);
}

bool DaemonTally::settle(const std::string& name, const ObjectPtr& node, const DaemonView& view,
                         WallTime now) {
  const bool eligible = node && fit_(*node) == NodeFit::Verdict::run;
  const auto pods = pods_on_.find(name);
  if (pods == pods_on_.end()) return !eligible;
  if (!eligible || pods->second.size() > 1) return false;
  const api::Object& pod = *pods->second.begin()->second;
  const Duration min_ready = std::chrono::seconds(owner()["spec"]["minReadySeconds"].as_int());
  if (!pod_active(pod.root()) || !pod_available(pod.root(), min_ready, now)) return false;
  (view.is_updated(pod) ? updated_ : outdated_).insert(name);
  return true;
}

void DaemonTally::fill(DaemonView& view, const FindNode& find_node, WallTime now) {
  // An available pod stays so, unless the clock is set back.
  if (view.hash != hash_ || view.same != same_ || now < filled_) {
    unsettled_.merge(updated_);
    unsettled_.merge(outdated_);
  }
  hash_ = view.hash;
  same_ = view.same;
  filled_ = now;
  std::erase_if(unsettled_,
                [&](const std::string& name) { return settle(name, find_node(name), view, now); });
  // A rolling update takes the outdated nodes in this order.
  const std::size_t next = std::min(outdated_.size(), kDaemonSetBurst);
  std::vector<std::string> names;
  std::ranges::merge(unsettled_, std::views::take(outdated_, static_cast<std::ptrdiff_t>(next)),
                     std::back_inserter(names));
  view.omitted_updated = std::ssize(updated_);
  view.omitted_outdated = static_cast<std::int64_t>(outdated_.size() - next);
  for (const std::string& name : names) {
    if (ObjectPtr node = find_node(name)) view.nodes.push_back(std::move(node));
    const auto pods = pods_on_.find(name);
    if (pods == pods_on_.end()) continue;
    for (const auto& [pod_name, pod] : pods->second) view.pods.push_back(pod);
  }
}

}  // namespace skiff::controllers
