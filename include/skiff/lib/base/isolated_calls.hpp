// Runs calls that can block for long or for ever: on a file system that a user chose, on a process
// that does not exit, on a name server or on a plugin. Each gets a thread of its own, so it delays
// only those who wait for it. See docs/decisions/0055-isolated-calls.md.
#pragma once

#include <any>
#include <functional>
#include <memory>
#include <string>
#include <type_traits>

#include "skiff/lib/base/env.hpp"

namespace skiff {

// Use only on the strand of `env`. If env.blocking has no threads, as in simulations, calls run
// inline. The destructor does not wait for calls in progress.
class IsolatedCalls {
 public:
  static constexpr Duration kNoLimit = Duration::max();

  // The result of a call that nobody waits for any more goes to the next run() with its key within
  // `retention`. A caller that retries then makes progress, however long the call takes.
  explicit IsolatedCalls(Env env, Duration retention = Duration::zero());
  ~IsolatedCalls();
  IsolatedCalls(const IsolatedCalls&) = delete;
  IsolatedCalls& operator=(const IsolatedCalls&) = delete;

  // Returns the Result of `function()`. If a call with this key is in progress, returns its Result
  // instead, so retries use no further threads: equal keys must mean equivalent functions.
  //
  // Fails with timeout once the call has run for `limit`, and with unavailable if no thread can be
  // created. After a timeout or a cancellation the call continues, so `function` must own
  // everything that it uses: capture by value.
  template <class F, class R = std::invoke_result_t<F&>>
  Task<R> run(std::string key, Duration limit, F function) {
    Work work = [function = std::move(function)]() mutable { return std::any(function()); };
    return result_as<R>(call(std::move(key), limit, std::move(work)));
  }

  // Waits for the calls whose keys start with `prefix`, and drops their retained results. Fails
  // with timeout if one of them has run for `limit`.
  Task<Result<void>> drain(std::string prefix, Duration limit);

  // Whether calls run on the caller's thread.
  bool is_inline() const;

 private:
  using Work = std::function<std::any()>;
  using Outcome = Result<std::shared_ptr<const std::any>>;
  struct State;

  Task<Outcome> call(std::string key, Duration limit, Work work);

  template <class R>
  static Task<R> result_as(Task<Outcome> task) {
    const Outcome outcome = co_await std::move(task);
    if (!outcome) co_return outcome.error();
    co_return std::any_cast<const R&>(**outcome);
  }

  Env env_;
  Duration retention_;
  std::shared_ptr<State> state_;  // null until the first call
};

}  // namespace skiff
