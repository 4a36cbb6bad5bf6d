// Leadership confirmation for linearizable reads (ReadIndex; dissertation, 6.4). Once a majority of
// voters confirms a round, no other leader had been elected when it began.
#pragma once

#include <set>
#include <vector>

#include "common/waiter.hpp"
#include "skiff/storage/raft/raft.hpp"

namespace skiff::raft {

// Runs one round at a time. Reads that arrive during a round share the next one, because this
// round's responses may predate them.
class LeadershipRounds {
 public:
  explicit LeadershipRounds(Executor executor) : executor_(std::move(executor)) {}

  std::size_t waiting() const { return reads_.size(); }
  bool open() const { return open_; }
  std::uint64_t number() const { return number_; }  // of the newest round

  // Done when a round that began after this call has a majority.
  WaiterPtr wait_for_next();
  // Starts a round, or returns false if no read is waiting. `voters` have already confirmed (this
  // server).
  bool begin(TimePoint now, std::set<Id> voters);
  // Records a voter's confirmation that it knows no newer leader. Returns true if that completes
  // the majority.
  bool confirm(std::uint64_t round, Id voter, std::size_t voters);
  // Abandons a round that is still open after `timeout`, as when a message was lost. Returns true
  // if it did.
  bool abandon_if_expired(TimePoint now, Duration timeout);
  // Fails all waiters on loss of leadership or shutdown.
  void fail_all(const Error& reason);

 private:
  struct Read {
    std::uint64_t round = 0;
    WaiterPtr waiter;
  };
  Executor executor_;
  std::vector<Read> reads_;
  std::uint64_t number_ = 0;
  bool open_ = false;
  TimePoint begun_;
  std::set<Id> confirmed_by_;
};

}  // namespace skiff::raft
