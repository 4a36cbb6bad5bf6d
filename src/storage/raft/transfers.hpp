// State of outgoing and incoming snapshot transfers, which send the inner log in chunks to
// followers that need compacted entries.
#pragma once

#include <deque>
#include <map>

#include "chunk_spool.hpp"
#include "frames.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/storage/store/streamed_state.hpp"

namespace skiff::raft {

// A snapshot transfer to one server. Chunks are kept until it has acknowledged them, in order.
class OutgoingSnapshot {
 public:
  explicit OutgoingSnapshot(Executor executor) : changed_(std::move(executor)) {}

  // Restarts from the first chunk under a new transfer ID. `index` is the snapshot's last index.
  void begin(std::uint64_t transfer, Index index);
  std::uint64_t transfer() const { return transfer_; }
  Index index() const { return index_; }
  // The minimum snapshot index that the core needs; 0 for a repair.
  Index min_index() const { return min_index_; }
  void set_min_index(Index index) { min_index_ = index; }

  void add(std::string payload);
  const std::deque<std::string>& unacknowledged() const { return unacknowledged_; }
  std::size_t unacknowledged_bytes() const;
  std::uint64_t acknowledged() const { return acknowledged_; }  // chunks
  // The number of responses, including those without progress.
  std::uint64_t ack_count() const { return ack_count_; }
  void acknowledge(std::uint64_t transfer, std::uint64_t chunks);
  // Waits until more than `chunks` are acknowledged, or the transfer is stopped.
  Task<Result<void>> wait_beyond(std::uint64_t chunks);

  // Aborts the transfer.
  void stop() { stopped_ = true; }
  void wake() { changed_.notify_all(); }
  bool stopped() const { return stopped_; }

 private:
  std::uint64_t transfer_ = 0;
  Index index_ = 0;
  Index min_index_ = 0;
  std::uint64_t acknowledged_ = 0;
  std::uint64_t sent_ = 0;
  std::uint64_t ack_count_ = 0;
  bool stopped_ = false;
  std::deque<std::string> unacknowledged_;
  Signal changed_;
};

// A partially received snapshot from the leader.
class IncomingSnapshot {
 public:
  // `first` is chunk 0, which describes the snapshot.
  IncomingSnapshot(Id from, const SnapshotChunk& first, std::string spool_directory);

  bool is(Id from, std::uint64_t transfer) const { return from == from_ && transfer == transfer_; }
  std::uint64_t transfer() const { return transfer_; }
  Term term() const { return term_; }  // of the leader
  bool repair() const { return repair_; }
  const SnapshotMetadata& metadata() const { return metadata_; }
  const store::Recovered& at() const { return at_; }

  std::uint64_t received() const { return received_; }  // chunks, without a gap
  Result<void> add(const SnapshotChunk& chunk);         // the snapshot is unusable after a failure
  bool complete() const { return complete_; }

  // A store::StateSource, which decodes one chunk at a time.
  Result<void> read(const store::Encryptor* encryptor,
                    const std::function<void(store::Record)>& each) const;

 private:
  Id from_ = 0;
  std::uint64_t transfer_ = 0;
  Term term_ = 0;
  bool repair_ = false;
  SnapshotMetadata metadata_;
  store::Recovered at_;
  std::uint64_t received_ = 0;
  bool complete_ = false;
  ChunkSpool chunks_;
};

// All transfers: at most one to each server, and one from the leader. Nothing else is applied while
// that one is being installed.
class Transfers {
 public:
  explicit Transfers(Executor executor) : executor_(std::move(executor)) {}

  // --- To others.
  using Outgoing = std::shared_ptr<OutgoingSnapshot>;
  Outgoing to(Id server) const;  // null: none
  // Starts sending `server` a snapshot at or after `index`. Returns null if a transfer is in
  // progress; it continues until that index is installed.
  Outgoing begin(Id server, Index index);
  void end(Id server, const Outgoing& transfer);
  const std::map<Id, Outgoing>& outgoing() const { return outgoing_; }
  // Bytes sent so far in the most recent transfer.
  std::size_t sent_bytes() const { return sent_bytes_; }
  void sent(std::uint64_t chunk, std::size_t bytes) {
    sent_bytes_ = chunk == 0 ? bytes : sent_bytes_ + bytes;
  }

  // --- From the leader.
  IncomingSnapshot* incoming() const { return incoming_.get(); }
  // Replaces a partially received snapshot.
  void receive(Id from, const SnapshotChunk& first, std::string spool_directory) {
    incoming_ = std::make_shared<IncomingSnapshot>(from, first, std::move(spool_directory));
  }
  std::shared_ptr<IncomingSnapshot> take_incoming() { return std::exchange(incoming_, nullptr); }

  // From when the core has accepted a snapshot until it is installed.
  bool installing() const { return installing_; }
  // Returns true if this transfer is the one being installed.
  bool installing(std::uint64_t transfer) const {
    return installing_ && transfer == installing_transfer_;
  }
  void begin_install(std::uint64_t transfer);
  void end_install();

 private:
  Executor executor_;
  std::map<Id, Outgoing> outgoing_;
  std::size_t sent_bytes_ = 0;
  std::shared_ptr<IncomingSnapshot> incoming_;
  bool installing_ = false;
  std::uint64_t installing_transfer_ = 0;  // valid while `installing_`
};

}  // namespace skiff::raft
