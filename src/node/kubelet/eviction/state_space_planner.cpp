#include "eviction/state_space_planner.hpp"

#include "skiff/api/helpers/views.hpp"
#include "skiff/node/runtime/state_space.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kLossRetention = 15min;  // longer than the back-off of a Job

// What a pod has in common with its replacements.
std::string workload_of(corev1::Pod pod) {
  const auto owner = api::controller_of(pod);
  return pod.ns() + "/" + (owner.uid().empty() ? pod.name() : owner.uid());
}

bool may_lose_state_space(const StateHolder& holder) {
  return holder.active && !is_critical_pod(*holder.pod) &&
         holder.held + holder.promised > runtime::kSmallStateBytes;
}

// The pods that give way so that `ns` can hold `share`, for which `missing` bytes must be freed.
std::vector<std::size_t> displace_holders(const std::vector<StateHolder>& holders,
                                          std::string_view ns, std::uint64_t share,
                                          std::uint64_t missing) {
  Shares shares(SIZE_MAX / 2, Shares::WhenLargest::refuse_keeping_small);
  std::map<std::size_t, Shares::Lease> leases;
  for (std::size_t i = 0; i < holders.size(); ++i) {
    const StateHolder& other = holders[i];
    if (other.pod->ns() == ns || !may_lose_state_space(other)) continue;
    leases[i] =
        shares.acquire(other.pod->ns(), static_cast<std::size_t>(other.held + other.promised));
  }
  if (std::max(share, missing) >= shares.used()) return {};
  shares.set_capacity(static_cast<std::size_t>(shares.used() - missing + share));
  (void)shares.acquire(ns, static_cast<std::size_t>(share));
  std::vector<std::size_t> displaced;
  for (const auto& [index, lease] : leases) {
    if (!lease) displaced.push_back(index);
  }
  return displaced;
}

}  // namespace

std::uint64_t StateSpacePlanner::expected_growth(const StateHolder& holder) const {
  const auto loss = losses_.find(workload_of(*holder.pod));
  const std::uint64_t earlier = loss == losses_.end() ? 0 : loss->second.bytes;
  return std::max(holder.held + holder.refused, earlier) - holder.held;
}

std::optional<StateSpacePlanner::Plan> StateSpacePlanner::plan(
    const std::vector<StateHolder>& holders, std::int64_t available, TimePoint now) {
  Holdings held;
  for (const StateHolder& holder : holders) {
    const auto loss = losses_.find(workload_of(*holder.pod));
    if (loss != losses_.end()) loss->second.last_seen = now;
    if (holder.active) {
      held[holder.pod->ns()] += holder.held + holder.promised;
    } else {
      available += static_cast<std::int64_t>(holder.held);
    }
    available -= static_cast<std::int64_t>(holder.active ? holder.promised : 0);
  }
  std::erase_if(losses_,
                [&](const auto& loss) { return now - loss.second.last_seen > kLossRetention; });

  std::multimap<std::uint64_t, std::size_t> waiting;  // by what the namespace would hold
  for (std::size_t i = 0; i < holders.size(); ++i) {
    const StateHolder& holder = holders[i];
    if (!holder.active || holder.refused == 0) continue;
    if (std::cmp_less_equal(holder.refused - holder.promised, available)) continue;  // on its retry
    waiting.emplace(held[holder.pod->ns()] - holder.promised + expected_growth(holder), i);
  }
  for (const auto& [share, index] : waiting) {
    const StateHolder& holder = holders[index];
    const auto needed = static_cast<std::int64_t>(expected_growth(holder) - holder.promised);
    Plan plan{index, displace_holders(holders, holder.pod->ns(), share,
                                      static_cast<std::uint64_t>(needed - available))};
    if (plan.evicted.empty()) continue;
    for (const std::size_t i : plan.evicted)
      losses_[workload_of(*holders[i].pod)] = {holders[i].held + holders[i].refused, now};
    return plan;
  }
  return std::nullopt;
}

}  // namespace skiff::kubelet
