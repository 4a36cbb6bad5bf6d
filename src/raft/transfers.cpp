#include "transfers.hpp"

namespace skiff::raft {

// --- To one server.

void OutgoingSnapshot::begin(std::uint64_t transfer, Index index) {
  transfer_ = transfer;
  index_ = index;
  acknowledged_ = sent_ = 0;
  unacknowledged_.clear();
}

void OutgoingSnapshot::add(std::string payload) {
  unacknowledged_.push_back(std::move(payload));
  ++sent_;
}

void OutgoingSnapshot::acknowledge(std::uint64_t transfer, std::uint64_t parts) {
  if (transfer != transfer_ || parts > sent_) return;
  ++ack_count_;
  if (parts <= acknowledged_) return;
  for (; acknowledged_ < parts; ++acknowledged_) unacknowledged_.pop_front();
  SKIFF_ASSERT(unacknowledged_.size() == sent_ - acknowledged_, "parts of a snapshot are missing");
  wake();
}

Task<Result<void>> OutgoingSnapshot::wait_beyond(std::uint64_t parts) {
  while (acknowledged_ <= parts && !stopped_) co_await changed_.wait();
  co_return Result<void>();
}

// --- From the leader.

IncomingSnapshot::IncomingSnapshot(Id from, const SnapshotPart& first)
    : from_(from),
      transfer_(first.transfer),
      term_(first.term),
      repair_(first.repair),
      mark_(first.mark),
      at_(first.at) {
  SKIFF_ASSERT(first.seq == 0 && mark_.index != 0, "a snapshot must begin with its metadata");
}

void IncomingSnapshot::add(const SnapshotPart& part, std::vector<store::Record> records) {
  SKIFF_ASSERT(part.transfer == transfer_ && part.seq == received_ && !complete_,
               "a snapshot chunk is out of sequence");
  records_.insert(records_.end(), std::make_move_iterator(records.begin()),
                  std::make_move_iterator(records.end()));
  ++received_;
  complete_ = part.last;
}

// --- All of them.

Transfers::Outgoing Transfers::to(Id server) const {
  const auto it = outgoing_.find(server);
  return it == outgoing_.end() ? nullptr : it->second;
}

Transfers::Outgoing Transfers::begin(Id server, Index index) {
  Outgoing& transfer = outgoing_[server];
  // One of an earlier leadership may not have ended yet.
  const bool begins = !transfer || transfer->stopped();
  if (begins) transfer = std::make_shared<OutgoingSnapshot>(executor_);
  transfer->want(index);
  return begins ? transfer : nullptr;
}

void Transfers::end(Id server, const Outgoing& transfer) {
  const auto it = outgoing_.find(server);
  if (it != outgoing_.end() && it->second == transfer) outgoing_.erase(it);
}

void Transfers::begin_install(std::uint64_t transfer) {
  SKIFF_ASSERT(!installing_, "a snapshot installation is already in progress");
  installing_ = true;
  last_ = transfer;
}

void Transfers::end_install() {
  SKIFF_ASSERT(installing_, "no snapshot installation is in progress");
  installing_ = false;
}

}  // namespace skiff::raft
