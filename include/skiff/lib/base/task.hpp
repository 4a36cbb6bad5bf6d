// Coroutines and their synchronization primitives. Each object here belongs to one event loop or
// strand: it is not thread-safe and needs no locks. BlockingPool runs work on other threads;
// see also offload.hpp and isolated_calls.hpp.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/awaitable.hpp>
#include <boost/asio/cancellation_signal.hpp>
#include <boost/asio/redirect_error.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/thread_pool.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <boost/intrusive/list.hpp>
#include <chrono>
#include <cstddef>
#include <deque>
#include <exception>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff {

namespace asio = boost::asio;

using Executor = asio::any_io_executor;

// A coroutine. Parameters are taken by value: a reference would dangle at the first suspension.
template <class T = void>
using Task = asio::awaitable<T>;

// The completion token with which an awaited Asio operation stores its error instead of throwing.
inline auto error_into(boost::system::error_code& error) {
  return asio::redirect_error(asio::use_awaitable, error);
}

// A condition variable for coroutines: notify_all() and the destructor wake all current waiters, in
// order. Waiting throws operation_aborted when the waiting task is cancelled.
class Signal {
 public:
  explicit Signal(Executor executor);
  Signal(Signal&&) noexcept;
  Signal& operator=(Signal&&) noexcept;
  ~Signal();
  Task<void> wait();
  void notify_all();

 private:
  using Link =
      boost::intrusive::list_base_hook<boost::intrusive::link_mode<boost::intrusive::auto_unlink>>;
  struct Waiter;

  Executor executor_;
  boost::intrusive::list<Link, boost::intrusive::constant_time_size<false>> waiters_;
};

// Owns tasks. Every task is spawned in a group, which must be joined before it is destroyed.
class TaskGroup {
 public:
  explicit TaskGroup(Executor executor);
  TaskGroup(const TaskGroup&) = delete;
  TaskGroup& operator=(const TaskGroup&) = delete;
  ~TaskGroup();  // requires that all tasks have ended

  // Starts `task`. Return expected failures as Results: an exception other than cancellation is
  // logged with `name` and fails the task's whole component.
  void spawn(std::string name, Task<void> task);

  // Asks every task to stop at its next suspension point, and closes the group: a task that is
  // spawned later is cancelled as soon as it starts.
  void cancel();
  // Undoes the closing, for a group that is used again. Cancelled tasks stay cancelled.
  void reopen() noexcept { closed_ = false; }

  // Returns when no task is left, even if the caller is cancelled meanwhile: that takes effect at
  // its next co_await. A caller that may already be cancelled, or that has more to wait for, needs
  // ignore_cancellation() first.
  Task<void> join();
  Task<void> cancel_and_join() {
    cancel();
    return join();
  }

  std::size_t size() const noexcept { return entries_.size(); }
  std::vector<std::string> names() const;  // running tasks, oldest first
  const Executor& executor() const noexcept { return executor_; }

 private:
  struct Entry {
    std::string name;
    asio::cancellation_signal signal;
    bool ended = false;
  };
  void finished(std::list<std::shared_ptr<Entry>>::iterator entry, std::exception_ptr error);
  void cancel(std::shared_ptr<Entry> entry);

  Executor executor_;
  std::list<std::shared_ptr<Entry>> entries_;
  Signal ended_;
  bool closed_ = false;
};

// After `co_await ignore_cancellation()`, the running task, including the coroutines that await the
// caller, cannot be cancelled and forgets an earlier cancellation. For the cleanup at a task's end.
inline auto ignore_cancellation() {
  return asio::this_coro::reset_cancellation_state(asio::disable_cancellation());
}

// Runs both tasks until one ends, then cancels the other and waits for it. Cancelling the caller
// cancels both and propagates as an ordinary cancellation.
Task<void> race(Task<void> one, Task<void> other);

// Like race(). Returns nullopt if `other` ended and `task` produced no value.
template <class T>
Task<std::optional<T>> race_for(Task<T> task, Task<void> other) {
  std::optional<T> value;
  auto keep = [](Task<T> t, std::optional<T>* out) -> Task<void> {
    out->emplace(co_await std::move(t));
  };
  co_await race(keep(std::move(task), &value), std::move(other));
  co_return value;
}

// A bounded queue between coroutines of one executor.
template <class T>
class Channel {
 public:
  Channel(Executor executor, std::size_t capacity) : capacity_(capacity), changed_(executor) {}

  // False when full or closed.
  bool try_push(T value) {
    if (closed_ || queue_.size() >= capacity_) return false;
    queue_.push_back(std::move(value));
    changed_.notify_all();
    return true;
  }
  // Waits for free capacity. Returns false once closed.
  Task<bool> push(T value) {
    while (!closed_ && queue_.size() >= capacity_) co_await changed_.wait();
    co_return try_push(std::move(value));
  }
  // The next value; empty once closed and drained.
  Task<std::optional<T>> pop() {
    while (queue_.empty() && !closed_) co_await changed_.wait();
    co_return try_pop();
  }
  std::optional<T> try_pop() {
    if (queue_.empty()) return std::nullopt;
    std::optional<T> value(std::move(queue_.front()));
    queue_.pop_front();
    changed_.notify_all();
    return value;
  }
  void close() {
    closed_ = true;
    changed_.notify_all();
  }
  bool closed() const noexcept { return closed_; }
  std::size_t size() const noexcept { return queue_.size(); }

 private:
  std::size_t capacity_;
  std::deque<T> queue_;
  bool closed_ = false;
  Signal changed_;
};

// Runs blocking functions (file I/O, clone, name lookups) off the event loop, in submission order.
// With zero threads, as in simulations, functions run immediately on the caller's thread. With one
// thread, the pool serves as a dedicated worker thread.
class BlockingPool {
 public:
  explicit BlockingPool(std::size_t threads);
  ~BlockingPool();  // joins
  BlockingPool(const BlockingPool&) = delete;
  BlockingPool& operator=(const BlockingPool&) = delete;

  // Waits for submitted work. Work submitted later never runs.
  void join();
  // Runs `work` on a pool thread without waiting for it. Thread-safe.
  void post(std::function<void()> work);
  // Like post(), after a delay that does not occupy a thread. join() waits for delayed work too.
  // With zero threads the delay is skipped.
  void post_after(std::chrono::nanoseconds wait, std::function<void()> work);

  // Runs `function()` on a pool thread and resumes the caller on its own executor with the result.
  // `function` must not touch state of the loop. Once started, it runs to completion and its result
  // is returned, even when the caller is cancelled meanwhile; the cancellation takes effect at the
  // next suspension point.
  template <class F>
  Task<std::invoke_result_t<F>> run(F function) {
    using R = std::invoke_result_t<F>;
    if (!pool_) co_return function();
    // The pool thread uses this coroutine frame, which must stay alive until it has finished.
    std::conditional_t<std::is_void_v<R>, bool, std::optional<R>> value{};
    std::exception_ptr error;
    std::function<void()> work = [&] {
      try {
        if constexpr (std::is_void_v<R>) {
          function();
        } else {
          value.emplace(function());
        }
      } catch (...) {
        error = std::current_exception();
      }
    };
    co_await on_pool(std::move(work));
    if (error) std::rethrow_exception(error);
    if constexpr (!std::is_void_v<R>) co_return std::move(*value);
  }

 private:
  Task<void> on_pool(std::function<void()> work);
  std::unique_ptr<asio::thread_pool> pool_;
};

// Returns true if the running task was cancelled. Long loops without I/O should poll this.
Task<bool> stop_requested();

// Lets other ready handlers run.
Task<void> yield();

}  // namespace skiff
