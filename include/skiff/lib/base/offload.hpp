// Moves expensive, pure steps of synchronous code off the event loop, and bounds their memory.
//
//   Result<void> write(Value& doc) {
//     SKIFF_CHECK(check_namespace(store));                 // on the loop
//     SKIFF_CHECK(offload([&] { return decode(doc); }));   // on a worker; the loop continues
//     ...
//   }
//   result = large ? co_await run_offloading(user, [&] { return write(doc); }) : write(doc);
//
// run_offloading() runs its function on the loop's thread, but on a fiber, which offload()
// suspends. So offload() is a suspension point like co_await: shared state may change across it.
// Everywhere else offload() runs its step inline, which keeps small requests on the fast path.
// See docs/internals/event-loop.md.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <type_traits>

#include "skiff/lib/base/task.hpp"

namespace skiff {

// The worker threads, which are started on demand. At most one instance per event loop thread. It
// must outlive the tasks that call run_offloading(). Without one, all steps run inline.
class OffloadPool {
 public:
  using Pause = std::function<Task<void>()>;

  // `threads` is also the number of functions that run_offloading() has in progress at once.
  // A simulation passes `pause`: there are then no threads, and each step runs on the event loop
  // after that task, so that the caller suspends where it does in production.
  explicit OffloadPool(std::size_t threads, Pause pause = nullptr);
  ~OffloadPool();
  OffloadPool(const OffloadPool&) = delete;
  OffloadPool& operator=(const OffloadPool&) = delete;

  struct State;

 private:
  std::unique_ptr<State> state_;
};

enum class StepPlacement : std::uint8_t {
  worker,
  // On the loop until the steps have used up one LoopAllowance. The step that exceeds it is called
  // again on the worker, so each must be repeatable from any point at which it charges.
  loop_first,
};

// Waits for a worker and runs `function`, passing on its result or exception. Callers with the same
// `flow`, such as a user name, get at most half of the workers, and flows take turns. If the task
// is cancelled, the next offload() throws operation_aborted.
Task<Result<void>> run_offloading(std::string flow, std::function<Result<void>()> function,
                                  StepPlacement placement = StepPlacement::worker);

// The kind of output of a step, which determines the bytes of its StepLimit.
enum class StepOutput : std::uint8_t {
  document,  // 1/16 of the memory limit, at most 128 MiB
  response,  // 1/4 of the memory limit
};

Result<void> offload_step(StepOutput output, Result<void> (*call)(void*), void* step);

// Runs `step`, which returns void or Result<void> and may only use data that nothing else modifies
// meanwhile. That excludes the store and the catalog, but not an api::Object. Fails
// with too_large if the step exceeds its limit, or with too_many_requests if memory is short now;
// the data that it was modifying is then unspecified. Do not call it in a catch block.
template <class F>
Result<void> offload(F step, StepOutput output = StepOutput::document) {
  const auto call = [](void* erased) -> Result<void> {
    if constexpr (std::is_void_v<std::invoke_result_t<F&>>) {
      (*static_cast<F*>(erased))();
      return {};
    } else {
      return (*static_cast<F*>(erased))();
    }
  };
  return offload_step(output, call, &step);
}

// Whether the caller is a step on a worker thread.
bool is_on_worker() noexcept;

}  // namespace skiff
