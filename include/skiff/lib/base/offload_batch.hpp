// Moves the pure steps of many small functions off the event loop (offload.hpp). Handing one small
// step to another thread costs as much as running it, so these functions advance in batches: the
// loop runs each up to its next offload(), and a thread then runs all of their steps.
// See docs/decisions/0091-batched-offloading.md.
#pragma once

#include <functional>
#include <memory>

#include "skiff/lib/base/task.hpp"

namespace skiff {

// The threads and fibers, which are started on demand. At most one instance per event loop thread.
// It must outlive the tasks that call run_batched().
class BatchPool {
 public:
  static constexpr std::size_t kBatchSize = 16;

  // At most `batches` are in progress at once, and each function in them reserves 4 MiB of address
  // space. With no threads, as in simulations, functions still suspend at each step.
  BatchPool(Executor loop, std::size_t threads, std::size_t batches);
  ~BatchPool();
  BatchPool(const BatchPool&) = delete;
  BatchPool& operator=(const BatchPool&) = delete;

  struct State;

 private:
  std::shared_ptr<State> state_;
};

// Counts `functions` that are about to run, and returns whether the loop has enough of them to use
// run_batched(). Otherwise the caller runs them itself, which is faster. False without a pool.
bool should_batch(std::size_t functions);

// Calls `function` with 0 to `count` - 1, on the loop's thread. The calls start in that order, and
// interleave at each offload(). Returns when all have ended, even if the caller is cancelled
// meanwhile, and then rethrows the first exception. Requires a pool.
Task<void> run_batched(std::size_t count, std::function<void(std::size_t)> function);

// Releases `data` on a thread of the pool. Freeing what those threads have allocated is several
// times slower on the loop. Requires an earlier run_batched().
void release_batched(std::shared_ptr<void> data);

}  // namespace skiff
