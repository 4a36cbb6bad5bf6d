#include "userspace/endpoint_selector.hpp"

#include <algorithm>

namespace skiff::proxy {

std::optional<Target> EndpointSelector::choose(const Pool& pool, std::uint32_t affinity_seconds,
                                               const IpAddress& client) {
  if (pool.targets.empty()) return std::nullopt;
  const Target drawn = pool.targets[env_.random->below(pool.targets.size())];
  if (affinity_seconds == 0) return drawn;
  if (last_.size() >= prune_at_) prune();
  const TimePoint now = env_.clock->now();
  Last& last = last_.try_emplace({pool.id, client}, Last{drawn, now}).first->second;
  const bool stays =
      now < last.until && std::ranges::find(pool.targets, last.target) != pool.targets.end();
  if (!stays) last.target = drawn;
  last.until = now + std::chrono::seconds(affinity_seconds);
  return last.target;
}

// Removes expired entries. Runs again when the table has doubled.
void EndpointSelector::prune() {
  const TimePoint now = env_.clock->now();
  std::erase_if(last_, [&](const auto& entry) { return entry.second.until <= now; });
  prune_at_ = std::max<std::size_t>(1024, last_.size() * 2);
}

}  // namespace skiff::proxy
