#include "storage/disk_queue.hpp"

namespace skiff::raft {
namespace {

constexpr std::size_t kMaxHeldFrames = 4096;

}  // namespace

void DiskQueue::loaded(HardState state, SnapshotMetadata snapshot) {
  SKIFF_ASSERT(queued_count_ == 0, "a write was queued before the log was loaded");
  state_ = state;
  snapshot_ = std::move(snapshot);
}

Entries::Batch& DiskQueue::add_request() {
  ++queued_count_;
  has_pending_ = true;
  request_signal_.notify_all();
  return next_;
}

std::uint64_t DiskQueue::put_state(const HardState& state) {
  SKIFF_ASSERT(state.term >= state_.term, "the term must not decrease");
  SKIFF_ASSERT(state.term > state_.term || state_.vote == 0 || state.vote == state_.vote,
               "a second vote in one term");
  state_ = state;
  add_request().state = state;
  return queued_count_;
}

std::uint64_t DiskQueue::put_entries(Index first, std::span<const Entry> entries) {
  Entries::Batch& batch = add_request();
  if (batch.first == 0 || first < batch.first) {
    batch.first = first;
    batch.entries.clear();
  } else {
    SKIFF_ASSERT(first <= batch.first + batch.entries.size(), "entries on disk would have a gap");
    batch.entries.resize(first - batch.first);
  }
  batch.entries.insert(batch.entries.end(), entries.begin(), entries.end());
  return queued_count_;
}

std::uint64_t DiskQueue::put_snapshot(SnapshotMetadata metadata, Index retain_from) {
  SKIFF_ASSERT(metadata.index >= snapshot_.index, "a snapshot older than the last one");
  Entries::Batch& batch = add_request();
  snapshot_ = metadata;
  batch.snapshot = std::move(metadata);
  batch.retain_from = retain_from;
  return queued_count_;
}

std::uint64_t DiskQueue::put_received_snapshot(SnapshotMetadata metadata) {
  Entries::Batch& batch = add_request();
  snapshot_ = metadata;
  batch.restart = true;
  batch.committed = metadata.index;
  batch.snapshot = std::move(metadata);
  return queued_count_;
}

void DiskQueue::drop_entries() {
  next_.first = 0;
  next_.entries.clear();
}

Task<DiskQueue::Write> DiskQueue::take() {
  while (!has_pending_) co_await request_signal_.wait();
  Write out;
  out.batch = std::move(next_);
  out.number = queued_count_;
  next_ = Entries::Batch{};
  has_pending_ = false;
  co_return out;
}

void DiskQueue::written(std::uint64_t number) {
  SKIFF_ASSERT(number > written_ && number <= queued_count_,
               "completed a write that was never queued");
  written_ = number;
  written_signal_.notify_all();
}

bool DiskQueue::failed(const Error& error) {
  const bool first = failure_.empty();
  failure_ = error.message;
  return first;
}

Task<void> DiskQueue::wait_written(std::uint64_t number) {
  while (written_ < number) co_await written_signal_.wait();
}

Task<void> DiskQueue::wait_idle() {
  while (!idle()) co_await written_signal_.wait();
}

void Outbox::hold_until(std::uint64_t write) {
  SKIFF_ASSERT(write >= required_write_, "messages must not be sent before their state is durable");
  required_write_ = write;
}

void Outbox::send(const Server& to, std::string frame) {
  if (frames_.size() >= kMaxHeldFrames) return;
  frames_.push_back(HeldFrame{required_write_, to, std::move(frame)});
  flush();
}

void Outbox::written(std::uint64_t write) {
  written_ = write;
  flush();
}

void Outbox::flush() {
  while (!frames_.empty() && frames_.front().required_write <= written_) {
    network_.send(frames_.front().to, std::move(frames_.front().frame));
    frames_.pop_front();
  }
}

}  // namespace skiff::raft
