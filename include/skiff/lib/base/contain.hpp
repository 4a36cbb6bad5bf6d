// Fault isolation: an exception while one key, pod or request is handled becomes a Code::internal
// error of that item. It is logged and counted in skiff_contained_failures_total{component}.
// Cancellation (operation_aborted) is rethrown. Use on the strand of `env`; `component` must
// outlive the task.
//
// Unwinding cannot join a TaskGroup, and destroying one with running tasks aborts. So contain each
// task that is spawned, and keep the group outside the code that may throw.
#pragma once

#include "skiff/lib/base/env.hpp"

namespace skiff {

// Reports the current exception, or rethrows it if it is a cancellation. Call in a catch block.
Error contain_exception(const Env& env, std::string_view component, std::string_view subject);

template <class T>
Task<Result<T>> contain(Env env, std::string_view component, std::string subject,
                        Task<Result<T>> task) {
  try {
    co_return co_await std::move(task);
  } catch (...) {
    co_return contain_exception(env, component, subject);
  }
}

// For a task whose failure needs no handling beyond the report.
Task<void> contain(Env env, std::string_view component, std::string subject, Task<void> task);

// Runs `start()` until it ends without an exception, with a back-off from 1 s to 1 min.
Task<void> retry_on_exception(Env env, std::string_view component, std::string subject,
                              std::function<Task<void>()> start);

}  // namespace skiff
