// The read barrier of a registry: see Registry::catch_up().
#pragma once

#include <memory>
#include <optional>

#include "skiff/lib/base/env.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry {

// Runs one Store::barrier() at a time. Callers that arrive meanwhile share the next one, so the
// load on the leader does not grow with their number.
class ReadBarrier {
 public:
  // `tasks` is joined before this is destroyed.
  ReadBarrier(Env env, store::Store& store, TaskGroup& tasks)
      : env_(env), store_(store), tasks_(tasks) {}

  Task<Result<void>> wait();

 private:
  struct Round {
    Round(Executor executor, TimePoint now) : created(now), ended(std::move(executor)) {}
    TimePoint created;
    std::optional<Result<void>> outcome;
    Signal ended;
  };
  Task<void> run_rounds();
  Task<Result<void>> confirm(TimePoint deadline);

  Env env_;
  store::Store& store_;
  TaskGroup& tasks_;
  std::shared_ptr<Round> running_;
  std::shared_ptr<Round> next_;
};

}  // namespace skiff::registry
