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

void OutgoingSnapshot::acknowledge(std::uint64_t transfer, std::uint64_t chunks) {
  if (transfer != transfer_ || chunks > sent_) return;
  ++ack_count_;
  if (chunks <= acknowledged_) return;
  for (; acknowledged_ < chunks; ++acknowledged_) unacknowledged_.pop_front();
  SKIFF_ASSERT(unacknowledged_.size() == sent_ - acknowledged_, "parts of a snapshot are missing");
  wake();
}

Task<Result<void>> OutgoingSnapshot::wait_beyond(std::uint64_t chunks) {
  while (acknowledged_ <= chunks && !stopped_) co_await changed_.wait();
  co_return Result<void>();
}

// --- From the leader.

IncomingSnapshot::IncomingSnapshot(Id from, const SnapshotChunk& first)
    : from_(from),
      transfer_(first.transfer),
      term_(first.term),
      repair_(first.repair),
      metadata_(first.metadata),
      at_(first.at) {
  SKIFF_ASSERT(first.seq == 0 && metadata_.index != 0, "a snapshot must begin with its metadata");
}

void IncomingSnapshot::add(const SnapshotChunk& chunk, std::vector<store::Record> records) {
  SKIFF_ASSERT(chunk.transfer == transfer_ && chunk.seq == received_ && !complete_,
               "a snapshot chunk is out of sequence");
  records_.insert(records_.end(), std::make_move_iterator(records.begin()),
                  std::make_move_iterator(records.end()));
  ++received_;
  complete_ = chunk.last;
}

// --- All transfers.

Transfers::Outgoing Transfers::to(Id server) const {
  const auto it = outgoing_.find(server);
  return it == outgoing_.end() ? nullptr : it->second;
}

Transfers::Outgoing Transfers::begin(Id server, Index index) {
  Outgoing& transfer = outgoing_[server];
  // A transfer of an earlier term may not have ended yet.
  const bool begins = !transfer || transfer->stopped();
  if (begins) transfer = std::make_shared<OutgoingSnapshot>(executor_);
  transfer->set_min_index(index);
  return begins ? transfer : nullptr;
}

void Transfers::end(Id server, const Outgoing& transfer) {
  const auto it = outgoing_.find(server);
  if (it != outgoing_.end() && it->second == transfer) outgoing_.erase(it);
}

void Transfers::begin_install(std::uint64_t transfer) {
  SKIFF_ASSERT(!installing_, "a snapshot installation is already in progress");
  installing_ = true;
  installing_transfer_ = transfer;
}

void Transfers::end_install() {
  SKIFF_ASSERT(installing_, "no snapshot installation is in progress");
  installing_ = false;
}

}  // namespace skiff::raft
