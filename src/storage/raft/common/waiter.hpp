// A one-shot result that a task can wait for.
#pragma once

#include <memory>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::raft {

struct Waiter {
  explicit Waiter(Executor executor) : changed(std::move(executor)) {}
  // The first outcome counts.
  void finish(Result<void> r) {
    if (done) return;
    done = true;
    outcome = std::move(r);
    changed.notify_all();
  }
  Signal changed;
  bool done = false;
  Result<void> outcome{};
};
using WaiterPtr = std::shared_ptr<Waiter>;

inline Task<Result<void>> wait_for(WaiterPtr waiter) {
  while (!waiter->done) co_await waiter->changed.wait();
  co_return waiter->outcome;
}

}  // namespace skiff::raft
