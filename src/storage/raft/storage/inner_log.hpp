// The Raft state machine's local database, with state, history and compaction. Committed records
// are applied once, in order and in batches; until then the Raft log makes them durable.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <vector>

#include "common/throttled_log.hpp"
#include "common/waiter.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/storage/store/repair.hpp"
#include "skiff/storage/store/streamed_state.hpp"

namespace skiff::raft {

// Committed records that the inner log does not have yet.
class InnerBuffer {
 public:
  struct Taken {
    std::vector<store::Record> records;
    std::size_t bytes = 0;
  };

  void add(const store::Record& record);
  bool empty() const { return records_.empty(); }
  std::size_t bytes() const { return bytes_; }
  Taken take();
  // Requeues records after a failed write, ahead of newer ones.
  void requeue(Taken taken);
  void clear();
  void drop_through(store::Revision revision);

 private:
  std::vector<store::Record> records_;
  std::size_t bytes_ = 0;
};

// Keeps only the newest version of each volatile key, which then supersedes what the first dropped
// version did. Clears `is_volatile` in the result.
std::vector<store::Record> without_superseded(std::vector<store::Record> records);

class InnerLog {
 public:
  struct Options {
    std::size_t bytes = 0;  // buffered bytes at which a flush is due
    Duration age{};         // the same for the age of the oldest record
  };
  // `on_written` is called after each write, which may have changed due() and full().
  InnerLog(Env env, std::unique_ptr<store::Log> log, Options options, ThrottledLog& throttled_log,
           std::function<void()> on_written);

  // Keeps reopen() from destroying the log while it is held.
  struct Release {
    InnerLog* owner;
    void operator()(store::Log*) const noexcept;
  };
  using Handle = std::unique_ptr<store::Log, Release>;
  Handle use();
  store::Revision compacted() const { return log_->compacted(); }
  store::Revision compacted_in(const store::Range& range) const {
    return log_->compacted_in(range);
  }
  std::set<std::string> take_history_losers() { return log_->take_history_losers(); }

  void add(std::span<const store::Record> records);
  bool due() const;   // a flush is due
  bool full() const;  // no more may be added before a flush
  // Waits until all added records are in the log. Cancelling the caller does not cancel the write,
  // which would lose the records permanently.
  Task<Result<void>> flush();
  // Drops the buffered records, destroys the log once it is unused, and calls `open` until it
  // returns another one.
  Task<void> reopen(const std::function<Result<std::unique_ptr<store::Log>>()>* open);
  // Replaces everything with another server's state, retrying until it succeeds.
  Task<void> replace(store::Recovered at, store::StateSource state);
  // Null unless the log is of that kind. Hold a Handle while it is used across a suspension.
  store::RepairableLog* repairable() const {
    return dynamic_cast<store::RepairableLog*>(log_.get());
  }
  // Rewrites such a log from `store`. Fails while it is written. Cancellation is as for flush().
  Task<Result<store::Repair>> repair(store::Store* store);
  // Drops the buffered records, because the state is being replaced.
  void discard() { buffer_.clear(); }
  Task<Result<void>> close(bool flush_first);

  const std::string& failure() const { return failure_; }  // the current error, or ""

 private:
  Task<void> write(WaiterPtr waiter);
  Task<void> rewrite(Mutex::Lock lock, store::Store* store, WaiterPtr waiter);

  Env env_;
  std::unique_ptr<store::Log> log_;
  Options options_;
  ThrottledLog& throttled_log_;
  std::function<void()> on_written_;
  InnerBuffer buffer_;
  TimePoint buffering_since_;
  std::string failure_;
  store::Repair last_repair_;
  std::size_t handles_ = 0;
  Signal released_;
  Mutex mutex_;      // held while the log is written
  TaskGroup tasks_;  // never cancelled: they end when the log has answered
};

}  // namespace skiff::raft
