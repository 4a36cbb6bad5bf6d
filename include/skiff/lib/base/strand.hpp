// Strands: groups of components that run one handler at a time, in parallel with the other groups
// (docs/decisions/0001-strands.md). A strand may continue on another thread after any co_await.
#pragma once

#include "skiff/lib/base/env.hpp"

namespace skiff {

// Create and destroy it on the thread of the event loop.
class StrandPool {
 public:
  // The Supervisor of `env` must outlive this. Without one, or with zero threads, the event loop
  // runs the strands.
  StrandPool(Env env, std::size_t threads);
  ~StrandPool();  // waits for the threads, so the tasks of all strands must have ended

  // The Env of the new component `name`, on a new strand. component_env() stays on that strand.
  Env make_strand(std::string_view name);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

// Whether the caller is a handler that excludes those of `executor`. Thread-safe.
bool is_running_on(const Executor& executor) noexcept;

// Runs `task` on `executor`, and passes cancellation to it and its exception back. Always suspends,
// and returns only when the task has ended, so that may use the caller's local variables. It starts
// after whatever the caller has posted to `executor`, and likewise for the return.
Task<void> run_on(Executor executor, Task<void> task);

// The same for the task that `function()` returns, which is also called on `executor`.
template <class F, class T = typename std::invoke_result_t<F&>::value_type>
Task<T> run_on(Executor executor, F function) {
  std::optional<T> value;
  const auto keep = [&]() -> Task<void> { value.emplace(co_await function()); };
  co_await run_on(std::move(executor), keep());
  co_return std::move(*value);
}

// The same for a function that does not suspend.
Task<void> call_on(Executor executor, std::function<void()> function);

}  // namespace skiff
