#include "framework.hpp"

#include <set>

#include "cycle.hpp"
#include "plugins/plugins.hpp"
#include "plugins/storage.hpp"

namespace skiff::scheduler {
namespace {
constexpr std::size_t kMinFeasibleNodes = 100;
// Beyond the sizes that upstream is made for, a larger sample finds no better node.
constexpr std::size_t kManyNodes = 10'000;
}  // namespace

std::string unschedulable_message(std::size_t nodes,
                                  const std::map<std::string, std::size_t>& reasons) {
  if (nodes == 0) return "no nodes available to schedule pods";
  std::string out = "0/" + std::to_string(nodes) + " nodes are available: ";
  std::vector<std::string> parts;
  parts.reserve(reasons.size());
  for (const auto& [reason, count] : reasons) {
    parts.push_back(std::to_string(count) + " " + reason);
  }
  std::sort(parts.begin(), parts.end());
  for (std::size_t i = 0; i < parts.size(); ++i) out += (i > 0 ? ", " : "") + parts[i];
  return out + ".";
}

void normalize_by_max(std::vector<std::int64_t>& scores, bool reverse) {
  const std::int64_t max = scores.empty() ? 0 : *std::max_element(scores.begin(), scores.end());
  for (auto& s : scores) {
    if (max == 0) {
      s = reverse ? kMaxNodeScore : s;
      continue;
    }
    s = kMaxNodeScore * s / max;
    if (reverse) s = kMaxNodeScore - s;
  }
}

std::size_t nodes_to_find(std::size_t all_nodes) {
  if (all_nodes <= kMinFeasibleNodes) return all_nodes;
  const std::size_t drop = all_nodes / 125;
  const std::size_t percent = drop >= 45 ? 5 : 50 - drop;
  return std::max(std::min(all_nodes, kManyNodes) * percent / 100, kMinFeasibleNodes);
}

std::size_t pick(const std::vector<std::int64_t>& totals, std::uint64_t tie_breaker) {
  const std::int64_t top = *std::max_element(totals.begin(), totals.end());
  std::vector<std::size_t> winners;
  for (std::size_t i = 0; i < totals.size(); ++i) {
    if (totals[i] == top) winners.push_back(i);
  }
  // Other bits than those that chose where to begin, which would always find the same of two nodes.
  return winners[(tie_breaker >> 32) % winners.size()];
}

Framework::Framework(const Storage* storage) : Framework(make(Profile(), storage, {}).value()) {}

Result<Framework> Framework::make(const Profile& profile, const Storage* storage,
                                  const std::map<std::string, PluginFactory>& more) {
  Framework out{Empty()};
  out.percentage_ = profile.percentage_of_nodes;
  out.preempts_ = profile.uses("postFilter", "DefaultPreemption");
  std::set<std::string> created;
  for (const auto& [point, uses] : profile.plugins) {
    for (const PluginUse& use : uses) {
      if (!created.insert(use.name).second) continue;
      const auto args = profile.args.find(use.name);
      const api::Value none;
      const api::Value& configured = args != profile.args.end() ? args->second : none;
      const auto own = more.find(use.name);
      auto plugin = own != more.end() ? own->second(configured)
                                      : plugins::make(use.name, configured, storage);
      if (!plugin) return annotate(plugin.error(), profile.scheduler_name + ": " + use.name);
      if (*plugin == nullptr) continue;  // something that this framework does by itself
      (*plugin)->set_slot(out.plugins_.size());
      out.plugins_.push_back(std::move(*plugin));
    }
  }
  int orders = profile.uses("queueSort", "PrioritySort") ? 1 : 0;
  for (const auto& plugin : out.plugins_) {
    out.register_plugin(profile, plugin.get());
    if (out.order_ == plugin.get()) ++orders;
  }
  if (orders != 1) {
    return Error{
        Code::bad_request,
        profile.scheduler_name + ": queueSort: expected one plugin, not " + std::to_string(orders)};
  }
  // Cheap ones first, as the default profile lists them.
  const auto place_of = [&](const Plugin* plugin) {
    const auto& order = profile.plugins.find("filter")->second;
    return std::ranges::find(order, plugin->name(), &PluginUse::name) - order.begin();
  };
  std::ranges::stable_sort(out.filters_, {}, place_of);
  return out;
}

void Framework::register_plugin(const Profile& profile, Plugin* plugin) {
  const std::string_view name = plugin->name();
  if (const auto* gate = dynamic_cast<GatePlugin*>(plugin);
      gate && profile.uses("preEnqueue", name)) {
    gates_.push_back(gate);
  }
  if (const auto* filter = dynamic_cast<FilterPlugin*>(plugin);
      filter && profile.uses("filter", name)) {
    filters_.push_back(filter);
  }
  const auto* order = dynamic_cast<QueueSortPlugin*>(plugin);
  if (order != nullptr && profile.uses("queueSort", name)) order_ = order;
  auto* helper = dynamic_cast<PostFilterPlugin*>(plugin);
  if (helper != nullptr && profile.uses("postFilter", name)) post_filters_.push_back(helper);
  if (const auto* scorer = dynamic_cast<ScorePlugin*>(plugin)) {
    for (const PluginUse& use : profile.plugins.find("score")->second) {
      if (use.name == name) scorers_.push_back({scorer, use.weight});
    }
  }
  auto* binder = dynamic_cast<BindPlugin*>(plugin);
  const bool binds = profile.uses("permit", name) || profile.uses("preBind", name) ||
                     profile.uses("bind", name) || profile.uses("reserve", name);
  if (binder != nullptr && binds) binders_.push_back(binder);
}

std::string Framework::holds(const PodInfo& pod) const {
  for (const GatePlugin* gate : gates_) {
    std::string reason = gate->holds(pod);
    if (!reason.empty()) return reason;
  }
  return "";
}

std::optional<std::string> Framework::post_filter(const PodInfo& pod,
                                                  const Snapshot& snapshot) const {
  for (PostFilterPlugin* plugin : post_filters_) {
    if (auto node = plugin->post_filter(pod, snapshot)) return node;
  }
  return std::nullopt;
}

std::vector<BindPlugin*> Framework::binders(const PodInfo& pod) const {
  std::vector<BindPlugin*> out;
  for (BindPlugin* binder : binders_) {
    if (binder->is_interested(pod)) out.push_back(binder);
  }
  return out;
}

std::size_t Framework::enough(std::size_t nodes) const {
  if (percentage_ == 0) return nodes_to_find(nodes);
  const std::size_t share = nodes * static_cast<std::size_t>(percentage_) / 100;
  return std::min(nodes, std::max(share, kMinFeasibleNodes));
}

Placement Framework::place(const PodInfo& pod, const Snapshot& snapshot,
                           std::uint64_t tie_breaker) const {
  return Cycle(*this, pod, snapshot).place(tie_breaker);
}

std::vector<NodeReport> Framework::explain(const PodInfo& pod, const Snapshot& snapshot) const {
  const Cycle cycle(*this, pod, snapshot);
  const CycleState& state = cycle.state();
  std::vector<NodeReport> out(snapshot.nodes().size());
  std::vector<const NodeInfo*> fitting;
  std::vector<NodeReport*> reports;
  for (std::size_t i = 0; i < out.size(); ++i) {
    const NodeInfo& node = *snapshot.nodes()[i];
    out[i].node = node.name;
    for (const FilterPlugin* plugin : filters_) {
      Status status = plugin->filter(state, pod, node);
      if (status.fits) continue;
      out[i].rejections.push_back({std::string(plugin->name()), std::move(status.reasons),
                                   plugin->advice(state, pod, node)});
    }
    if (!out[i].rejections.empty()) continue;
    fitting.push_back(&node);
    reports.push_back(&out[i]);
  }
  std::vector<std::int64_t> scores(fitting.size());
  for (const Scored& scored : scorers_) {
    for (std::size_t i = 0; i < fitting.size(); ++i) {
      scores[i] = scored.plugin->score(state, pod, *fitting[i]);
    }
    scored.plugin->normalize(state, pod, fitting, scores);
    for (std::size_t i = 0; i < fitting.size(); ++i) {
      const std::int64_t score = scored.weight * scores[i];
      reports[i]->scores.emplace_back(scored.plugin->name(), score);
      reports[i]->total += score;
    }
  }
  return out;
}

}  // namespace skiff::scheduler
