// The Raft state machine's local database, with state, history and compaction. Committed records
// are applied once, in order and in batches; until then the Raft log makes them durable.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <vector>

#include "skiff/base/env.hpp"
#include "skiff/store/log.hpp"
#include "throttled_log.hpp"
#include "waiter.hpp"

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
  // They could not be written: what came meanwhile follows them.
  void put_back(Taken taken);
  void clear();

 private:
  std::vector<store::Record> records_;
  std::size_t bytes_ = 0;
};

// What is written of them: of a volatile key only the newest version, which supersedes what the
// first one left out did.
std::vector<store::Record> without_superseded(std::vector<store::Record> records);

class InnerLog {
 public:
  struct Options {
    std::size_t bytes = 0;  // of records that wait
    Duration age{};         // of the oldest
  };
  // `written` is called when buffer space becomes free.
  InnerLog(Env env, std::unique_ptr<store::Log> log, Options options, Complaints& complaints,
           std::function<void()> written);

  store::Log& log() { return *log_; }
  const store::Log& log() const { return *log_; }

  void add(std::span<const store::Record> records);
  bool due() const;   // they are to be written
  bool full() const;  // nothing is to be added until some are
  // Everything added so far is in the log when this resolves. Who waits may be cancelled: what was
  // taken for the log and did not get there would be missing from it for good, so nobody can cancel
  // the writing.
  Task<Result<void>> flush();
  // Puts another server's state in place of everything, however often it takes.
  Task<void> replace(store::Recovered at, store::Records state);
  // What waits is part of a state that is being replaced: it is not written.
  void discard() { buffer_.clear(); }
  Task<Result<void>> close(bool flush_first);

  const std::string& trouble() const { return trouble_; }  // a sentence, or empty

 private:
  class Lock;
  Task<void> write(WaiterPtr waiter);

  Env env_;
  std::unique_ptr<store::Log> log_;
  Options options_;
  Complaints& complaints_;
  std::function<void()> written_;
  InnerBuffer buffer_;
  TimePoint flushed_at_;
  bool busy_ = false;
  std::string trouble_;
  Signal free_signal_;
  TaskGroup tasks_;  // never cancelled: they end when the log has answered
};

}  // namespace skiff::raft
