#include "userspace/endpoint_selector.hpp"

#include <algorithm>

namespace skiff::proxy {

std::optional<Target> EndpointSelector::choose(const Pool& pool, std::uint32_t affinity_seconds,
                                               const IpAddress& client) {
  if (pool.targets.empty()) return std::nullopt;
  const Target random_target = pool.targets[env_.random->below(pool.targets.size())];
  if (affinity_seconds == 0) return random_target;
  if (affinities_.size() >= prune_at_) prune();
  const TimePoint now = env_.clock->now();
  Affinity& affinity =
      affinities_.try_emplace({pool.id, client}, Affinity{random_target, now}).first->second;
  const bool stays = now < affinity.until &&
                     std::ranges::find(pool.targets, affinity.target) != pool.targets.end();
  if (!stays) affinity.target = random_target;
  affinity.until = now + std::chrono::seconds(affinity_seconds);
  return affinity.target;
}

// Removes expired entries. Runs again when the table has doubled.
void EndpointSelector::prune() {
  const TimePoint now = env_.clock->now();
  std::erase_if(affinities_, [&](const auto& entry) { return entry.second.until <= now; });
  prune_at_ = std::max<std::size_t>(1024, affinities_.size() * 2);
}

}  // namespace skiff::proxy
