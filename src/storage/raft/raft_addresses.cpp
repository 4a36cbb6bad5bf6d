// Address changes. Every frame carries its sender's address, and messages go to that address, so a
// moved server needs no quorum to reconnect. The leader then updates the configuration. Servers
// that have both moved find each other through a third.
#include <set>

#include "raft_log.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::raft {
namespace {

constexpr Duration kRecentContact = 10s;  // longer than the pause between two elections

}  // namespace

// Returns the configuration unchanged if two servers would have the same address.
Servers RaftLogImpl::with_current_addresses() const {
  Servers all = core_.servers();
  std::set<std::string> addresses;
  for (Server& server : all) {
    server.address = find(server.id)->address;
    if (!addresses.insert(server.address).second) return core_.servers();
  }
  return all;
}

void RaftLogImpl::update_addresses_when_due() {
  constexpr Duration kInterval = 1s;
  const TimePoint now = env_.clock->now();
  if (now < next_address_check_ || changing_ || leader_role() != store::LeaderRole::leader) return;
  next_address_check_ = now + kInterval;
  if (with_current_addresses() != core_.servers())
    tasks_.spawn("raft addresses", update_addresses());
}

Task<void> RaftLogImpl::update_addresses() {
  if (leader_role() != store::LeaderRole::leader) co_return;
  Server none;
  const Result<void> updated =
      co_await change_as_leader(ChangeType::update_address, std::move(none));
  if (updated) {
    log::info("raft", "updated the address of a server that has moved");
  } else {
    throttled_log_("addresses", "failed to update a server's address", updated.error());
  }
}

std::string RaftLogImpl::move_advice() const {
  if (leading() || has_leader_contact()) return "";
  const std::optional<Server> recorded = core_.find(options_.id);
  if (!recorded || recorded->address == options_.address || core_.size() == 1) return "";
  return fmt::format(
      "this server has moved from {} to {}; if the other servers have moved too, restart them with "
      "--server {}",
      recorded->address, options_.address, options_.address);
}

// Raft tolerates the duplicates.
void RaftLogImpl::send_through_others(Id to, const std::string& frame) {
  const std::string advice = move_advice();
  const TimePoint now = env_.clock->now();
  if (advice.empty() || peers_.contacted_within(to, now, kRecentContact)) return;
  throttled_log_("moved", "no leader is reachable", unavailable(advice));
  std::set<std::string> used{options_.address};
  for (const Server& member : core_.servers()) {
    const Server other = *find(member.id);
    if (!peers_.contacted_within(other.id, now, kRecentContact)) continue;
    if (used.insert(other.address).second) outbox_.send(other, frame);
  }
  if (is_address(options_.seed) && !used.contains(options_.seed))
    outbox_.send(Server{0, options_.seed}, frame);
}

// Takes a frame that one member has meant for another, and learns the sender's address from it.
// The frame goes only to an address that its recipient has just reported, so it cannot circle.
bool RaftLogImpl::pass_on(const FrameHeader& header, const std::string& frame) {
  if (header.to == options_.id || header.cluster != disk_.state().cluster) return false;
  if (header.from == options_.id) return header.address == options_.address;  // it is its own seed
  if (!core_.find(header.from) || !core_.find(header.to)) return false;
  const TimePoint now = env_.clock->now();
  peers_.record_contact(header.from, header.address, now);
  const Server recipient = *find(header.to);
  if (peers_.contacted_within(header.to, now, kRecentContact) &&
      recipient.address != options_.address)
    outbox_.send(recipient, frame);
  return true;
}

}  // namespace skiff::raft
