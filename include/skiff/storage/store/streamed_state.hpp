// Replaces the state of a log or a store with one that need not fit in memory beside the old one.
#pragma once

#include "skiff/lib/base/lifetime.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::store {

// Passes each record of a state to its argument, the data keys first. May be called repeatedly and
// on any thread, and may block.
using StateSource = std::function<Result<void>(const std::function<void(Record)>&)>;

// A Log that can do replace() without holding the records.
class StreamingLog {
 public:
  virtual ~StreamingLog() = default;
  virtual Task<Result<void>> replace_from(Recovered at, StateSource state) = 0;
};

// A LogListener that releases its state before it reads the next. It is unusable after a failure.
class StreamingListener {
 public:
  virtual ~StreamingListener() = default;
  virtual Result<void> replace_from(Recovered at, const StateSource& state) = 0;
};

// Both collect the records for a receiver that keeps all of them in memory anyway.
Task<Result<void>> replace_state(Log* log, Recovered at, StateSource state);
Result<void> replace_state(LogListener& listener, Recovered at, const StateSource& state);

// `records` outlives the result.
StateSource source_of(const std::vector<Record>& records SKIFF_LIFETIMEBOUND);

}  // namespace skiff::store
