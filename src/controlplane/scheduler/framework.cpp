#include "framework.hpp"

#include <fmt/format.h>

#include <set>

#include "cycle.hpp"
#include "plugins/plugins.hpp"
#include "plugins/storage.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::scheduler {
namespace {
constexpr std::size_t kMinFeasibleNodes = 100;
// Beyond the sizes that upstream is made for, a larger sample finds no better node.
constexpr std::size_t kManyNodes = 10'000;
}  // namespace

std::string Status::message() const { return join(reasons, ", "); }

std::string unschedulable_message(std::size_t nodes,
                                  const std::map<std::string, std::size_t>& reasons) {
  if (nodes == 0) return "no nodes available to schedule pods";
  std::vector<std::string> parts;
  parts.reserve(reasons.size());
  for (const auto& [reason, count] : reasons) {
    parts.push_back(fmt::format("{} {}", count, reason));
  }
  std::sort(parts.begin(), parts.end());
  return fmt::format("0/{} nodes are available: {}.", nodes, join(parts, ", "));
}

void default_normalize_score(std::vector<std::int64_t>& scores, bool reverse) {
  const std::int64_t max = scores.empty() ? 0 : *std::max_element(scores.begin(), scores.end());
  for (auto& s : scores) {
    if (max != 0) s = kMaxNodeScore * s / max;
    if (reverse) s = kMaxNodeScore - s;
  }
}

std::size_t num_feasible_nodes_to_find(std::size_t all_nodes) {
  if (all_nodes <= kMinFeasibleNodes) return all_nodes;
  const std::size_t drop = all_nodes / 125;
  const std::size_t percent = drop >= 45 ? 5 : 50 - drop;
  return std::max(std::min(all_nodes, kManyNodes) * percent / 100, kMinFeasibleNodes);
}

std::size_t select_host(const std::vector<std::int64_t>& totals, std::uint64_t tie_breaker) {
  const std::int64_t top = *std::max_element(totals.begin(), totals.end());
  std::vector<std::size_t> winners;
  for (std::size_t i = 0; i < totals.size(); ++i) {
    if (totals[i] == top) winners.push_back(i);
  }
  // The low bits chose where filtering started. Reusing them would always select the same of two
  // nodes.
  return winners[(tie_breaker >> 32) % winners.size()];
}

Result<Framework> Framework::make(const Profile& profile, const Storage* storage,
                                  const std::map<std::string, PluginFactory>& extra_factories) {
  Framework out;
  out.percentage_ = profile.percentage_of_nodes_to_score;
  out.default_preemption_ = profile.uses("postFilter", "DefaultPreemption");
  std::set<std::string> created;
  for (const auto& [point, refs] : profile.plugins) {
    for (const PluginRef& ref : refs) {
      if (!created.insert(ref.name).second) continue;
      const auto args = profile.args.find(ref.name);
      const api::Value none;
      const api::Value& configured = args != profile.args.end() ? args->second : none;
      const auto custom = extra_factories.find(ref.name);
      auto plugin = custom != extra_factories.end() ? custom->second(configured)
                                                    : plugins::make(ref.name, configured, storage);
      if (!plugin) return annotate(plugin.error(), profile.scheduler_name + ": " + ref.name);
      if (*plugin == nullptr) continue;  // built into the scheduler
      (*plugin)->set_slot(out.plugins_.size());
      out.plugins_.push_back(std::move(*plugin));
    }
  }
  int queue_sorts = profile.uses("queueSort", "PrioritySort") ? 1 : 0;
  for (const auto& plugin : out.plugins_) {
    out.register_plugin(profile, plugin.get());
    if (out.queue_sort_plugin_ == plugin.get()) ++queue_sorts;
  }
  if (queue_sorts != 1) {
    return Error{Code::bad_request, fmt::format("{}: queueSort: expected one plugin, not {}",
                                                profile.scheduler_name, queue_sorts)};
  }
  // Filters run in the profile's order. The default profile lists the cheap ones first.
  const auto index_of = [&](const Plugin* plugin) {
    const auto& order = profile.plugins.at("filter");
    return std::ranges::find(order, plugin->name(), &PluginRef::name) - order.begin();
  };
  std::ranges::stable_sort(out.filter_plugins_, {}, index_of);
  return out;
}

void Framework::register_plugin(const Profile& profile, Plugin* plugin) {
  const std::string_view name = plugin->name();
  if (const auto* gate = dynamic_cast<PreEnqueuePlugin*>(plugin);
      gate && profile.uses("preEnqueue", name)) {
    pre_enqueue_plugins_.push_back(gate);
  }
  if (const auto* filter = dynamic_cast<FilterPlugin*>(plugin);
      filter && profile.uses("filter", name)) {
    filter_plugins_.push_back(filter);
  }
  const auto* order = dynamic_cast<QueueSortPlugin*>(plugin);
  if (order != nullptr && profile.uses("queueSort", name)) queue_sort_plugin_ = order;
  auto* post_filter = dynamic_cast<PostFilterPlugin*>(plugin);
  if (post_filter != nullptr && profile.uses("postFilter", name))
    post_filter_plugins_.push_back(post_filter);
  if (const auto* scorer = dynamic_cast<ScorePlugin*>(plugin)) {
    for (const PluginRef& ref : profile.plugins.at("score")) {
      if (ref.name == name) score_plugins_.push_back({scorer, ref.weight});
    }
  }
  auto* binding = dynamic_cast<BindingCyclePlugin*>(plugin);
  const bool binds = profile.uses("permit", name) || profile.uses("preBind", name) ||
                     profile.uses("bind", name) || profile.uses("reserve", name);
  if (binding != nullptr && binds) binding_plugins_.push_back(binding);
}

Status Framework::run_pre_enqueue_plugins(const PodInfo& pod) const {
  for (const PreEnqueuePlugin* plugin : pre_enqueue_plugins_) {
    Status status = plugin->pre_enqueue(pod);
    if (!status.is_success()) return status;
  }
  return Status::success();
}

std::optional<std::string> Framework::run_post_filter_plugins(const PodInfo& pod,
                                                              const Snapshot& snapshot) const {
  for (PostFilterPlugin* plugin : post_filter_plugins_) {
    if (auto node = plugin->post_filter(pod, snapshot)) return node;
  }
  return std::nullopt;
}

std::vector<BindingCyclePlugin*> Framework::binding_plugins(const PodInfo& pod) const {
  std::vector<BindingCyclePlugin*> out;
  for (BindingCyclePlugin* plugin : binding_plugins_) {
    if (plugin->is_interested(pod)) out.push_back(plugin);
  }
  return out;
}

std::size_t Framework::nodes_to_find(std::size_t nodes) const {
  if (percentage_ == 0) return num_feasible_nodes_to_find(nodes);
  const std::size_t share = nodes * static_cast<std::size_t>(percentage_) / 100;
  return std::min(nodes, std::max(share, kMinFeasibleNodes));
}

std::vector<NodeReport> Framework::explain(const PodInfo& pod, const Snapshot& snapshot) const {
  const SchedulingCycle cycle(*this, pod, snapshot);
  const CycleState& state = cycle.state();
  std::vector<NodeReport> out(snapshot.nodes().size());
  std::vector<const NodeInfo*> feasible;
  std::vector<NodeReport*> reports;
  for (std::size_t i = 0; i < out.size(); ++i) {
    const NodeInfo& node = *snapshot.nodes()[i];
    out[i].node = node.name;
    for (const FilterPlugin* plugin : filter_plugins_) {
      Status status = plugin->filter(state, pod, node);
      if (status.is_success()) continue;
      out[i].rejections.push_back({std::string(plugin->name()), std::move(status.reasons),
                                   plugin->advice(state, pod, node)});
    }
    if (!out[i].rejections.empty()) continue;
    feasible.push_back(&node);
    reports.push_back(&out[i]);
  }
  std::vector<std::int64_t> scores(feasible.size());
  for (const WeightedPlugin& weighted : score_plugins_) {
    for (std::size_t i = 0; i < feasible.size(); ++i) {
      scores[i] = weighted.plugin->score(state, pod, *feasible[i]);
    }
    weighted.plugin->normalize_score(state, pod, feasible, scores);
    for (std::size_t i = 0; i < feasible.size(); ++i) {
      const std::int64_t score = weighted.weight * scores[i];
      reports[i]->scores.emplace_back(weighted.plugin->name(), score);
      reports[i]->total += score;
    }
  }
  return out;
}

}  // namespace skiff::scheduler
