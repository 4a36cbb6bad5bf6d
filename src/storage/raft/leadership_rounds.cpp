#include "leadership_rounds.hpp"

namespace skiff::raft {

WaiterPtr LeadershipRounds::wait_for_next() {
  Read read;
  read.round = number_ + 1;
  read.waiter = std::make_shared<Waiter>(executor_);
  WaiterPtr waiter = read.waiter;
  reads_.push_back(std::move(read));
  return waiter;
}

bool LeadershipRounds::begin(TimePoint now, std::set<Id> voters) {
  SKIFF_ASSERT(!open_, "a leadership confirmation round is already open");
  if (reads_.empty()) return false;
  ++number_;
  open_ = true;
  begun_ = now;
  confirmed_by_ = std::move(voters);
  return true;
}

bool LeadershipRounds::confirm(std::uint64_t round, Id voter, std::size_t voters) {
  if (!open_ || round != number_) return false;  // stale response
  confirmed_by_.insert(voter);
  if (confirmed_by_.size() <= voters / 2) return false;
  open_ = false;
  std::erase_if(reads_, [&](const Read& read) {
    if (read.round <= round) read.waiter->finish({});
    return read.waiter->done || read.waiter.use_count() == 1;  // no waiter is left
  });
  return true;
}

bool LeadershipRounds::abandon_if_expired(TimePoint now, Duration timeout) {
  if (!open_ || now - begun_ < timeout) return false;
  open_ = false;
  return true;
}

void LeadershipRounds::fail_all(const Error& reason) {
  for (Read& read : reads_) read.waiter->finish(reason);
  reads_.clear();
  open_ = false;
}

}  // namespace skiff::raft
