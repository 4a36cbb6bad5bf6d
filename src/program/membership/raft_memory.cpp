// Every voter holds the whole state, so a cluster can store no more than fits its smallest voter.
#include "raft_membership.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::membership {

Task<void> RaftMembership::follow_smallest_voter() {
  constexpr Duration kPeriod = 2s;
  const ScopeExit release([] { MemoryMonitor::set_peer_limit(SIZE_MAX); });
  for (std::uint64_t applied = SIZE_MAX;; co_await env_.clock->sleep_for(kPeriod)) {
    std::uint64_t smallest = SIZE_MAX;
    std::string name;
    for (const ServerRecord& record : server_records(registry_->store())) {
      if (record.memory_limit == 0 || record.memory_limit >= smallest) continue;
      const std::optional<raft::PeerStatus> peer = find(parse_id(record.id));
      if (!peer || peer->self || peer->server.role != raft::Role::voter) continue;
      smallest = record.memory_limit;
      name = record.name;
    }
    if (std::exchange(applied, smallest) == smallest) continue;
    MemoryMonitor::set_peer_limit(static_cast<std::size_t>(smallest));
    if (smallest < MemoryMonitor::own_limit()) {
      log::info("membership", "using the memory limit of the smallest voting server",
                {{"server", name}, {"bytes", smallest}});
    }
  }
}

}  // namespace skiff::membership
