// Pending Raft log writes, and the messages that must not be sent until they are durable.
#pragma once

#include <deque>
#include <span>

#include "skiff/raft/raft.hpp"

namespace skiff::raft {

// Whatever is asked for while the disk is busy becomes one write. Writes are numbered from 1 in the
// order in which they were asked for; who wants to know when something is durable keeps the number.
class DiskQueue {
 public:
  struct Write {
    Entries::Batch batch;
    std::uint64_t number = 0;  // of the last request in it
  };

  explicit DiskQueue(Executor executor) : asked_signal_(executor), written_signal_(executor) {}

  // What the disk has at the start.
  void loaded(HardState state, SnapshotMark snapshot);

  // On disk, or on the way there.
  const HardState& state() const { return state_; }
  const SnapshotMark& snapshot() const { return snapshot_; }

  // --- Asking. Each returns the number of its write.

  std::uint64_t put_state(const HardState& state);
  // They replace those from `first` on.
  std::uint64_t put_entries(Index first, std::span<const Entry> entries);
  // The inner log has everything up to `mark` on disk: entries before `keep_from` are not needed.
  std::uint64_t put_snapshot(SnapshotMark mark, Index keep_from);
  // The same by a snapshot of another server, which takes the place of all entries.
  std::uint64_t put_received_snapshot(SnapshotMark mark);
  // Such a snapshot is coming: entries that were not taken yet need not be written.
  void drop_entries();

  // --- Writing, by one task.

  Task<Write> take();  // waits until something was asked for
  void written(std::uint64_t number);
  // A write failed and will be tried again. True when the one before had not.
  bool failed(const Error& error);
  // The sentence of the last failure, while there is one.
  const std::string& trouble() const { return trouble_; }
  void recovered() { trouble_.clear(); }

  bool idle() const { return written_ == asked_; }
  Task<void> wait_written(std::uint64_t number);
  Task<void> wait_idle();

 private:
  Entries::Batch& ask();

  HardState state_;
  SnapshotMark snapshot_;
  Entries::Batch next_;
  bool wanted_ = false;  // `next_` holds something
  std::uint64_t asked_ = 0;
  std::uint64_t written_ = 0;
  std::string trouble_;
  Signal asked_signal_;
  Signal written_signal_;
};

// Frames for other servers. One may tell of a term or a vote, and nobody may hear of that before it
// is on disk: else this server could vote twice after a power cut.
class Outbox {
 public:
  explicit Outbox(Network& network) : network_(network) {}

  // Frames sent from now on wait for this write.
  void hold_until(std::uint64_t write);
  // In order. Dropped when too many wait because the disk is stuck: raft copes with loss.
  void send(const Server& to, std::string frame);
  // Everything up to this write is on disk.
  void written(std::uint64_t write);
  std::size_t waiting() const { return frames_.size(); }

 private:
  struct Waiting {
    std::uint64_t gate = 0;
    Server to;
    std::string frame;
  };
  void flush();

  Network& network_;
  std::deque<Waiting> frames_;
  std::uint64_t gate_ = 0;
  std::uint64_t written_ = 0;
};

}  // namespace skiff::raft
