#include "transfers.hpp"

#include "common/records.hpp"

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

std::size_t OutgoingSnapshot::unacknowledged_bytes() const {
  std::size_t bytes = 0;
  for (const std::string& payload : unacknowledged_) bytes += payload.size();
  return bytes;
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

IncomingSnapshot::IncomingSnapshot(Id from, const SnapshotChunk& first, std::string spool_directory)
    : from_(from),
      transfer_(first.transfer),
      term_(first.term),
      repair_(first.repair),
      metadata_(first.metadata),
      at_(first.at),
      chunks_(std::move(spool_directory)) {
  SKIFF_ASSERT(first.seq == 0 && metadata_.index != 0, "a snapshot must begin with its metadata");
}

Result<void> IncomingSnapshot::add(const SnapshotChunk& chunk) {
  SKIFF_ASSERT(chunk.transfer == transfer_ && chunk.seq == received_ && !complete_,
               "a snapshot chunk is out of sequence");
  SKIFF_CHECK(chunks_.add(chunk.records));
  ++received_;
  complete_ = chunk.last;
  return {};
}

Result<void> IncomingSnapshot::read(const store::Encryptor* encryptor,
                                    const std::function<void(store::Record)>& each) const {
  return chunks_.read([&](std::string_view chunk) -> Result<void> {
    SKIFF_TRY(auto records, decode_records(chunk, encryptor));
    for (store::Record& record : records) each(std::move(record));
    return {};
  });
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
