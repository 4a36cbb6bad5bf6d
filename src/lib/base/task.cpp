// Task groups, coroutine synchronization and the blocking thread pool.
#include "skiff/lib/base/task.hpp"

#include <boost/asio/associated_executor.hpp>
#include <boost/asio/async_result.hpp>
#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/deferred.hpp>
#include <boost/asio/dispatch.hpp>
#include <boost/asio/executor_work_guard.hpp>
#include <boost/asio/experimental/parallel_group.hpp>
#include <boost/asio/multiple_exceptions.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/system/system_error.hpp>

#include "component.hpp"
#include "pool_queue.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/heap.hpp"
#include "skiff/lib/base/log.hpp"
#include "stack_dump.hpp"
#include "thread_work.hpp"

namespace skiff {
namespace {

// Of two awaitables joined by || that were both cancelled, Asio throws both exceptions as one.
std::exception_ptr unwrap_exception(std::exception_ptr error) {
  try {
    std::rethrow_exception(error);
  } catch (const asio::multiple_exceptions& e) {
    return e.first_exception() ? unwrap_exception(e.first_exception()) : error;
  } catch (...) {
    return error;
  }
}

[[noreturn]] void throw_canceled() {
  throw boost::system::system_error(asio::error::operation_aborted);
}

bool is_system_error(const std::exception_ptr& error) {
  try {
    std::rethrow_exception(unwrap_exception(error));
  } catch (const boost::system::system_error&) {
    return true;
  } catch (...) {
    return false;
  }
}

// Ends a race when a branch returns or fails. Asio's || would wait for the other branch after a
// failure, and then drop the exception.
struct CancelOtherBranch {
  bool decided = false;
  asio::cancellation_type_t operator()(const std::exception_ptr& error) {
    decided = decided || !error || failure_message(error).has_value();
    return decided ? asio::cancellation_type::all : asio::cancellation_type::none;
  }
};

}  // namespace

std::optional<std::string> failure_message(std::exception_ptr error) {
  try {
    std::rethrow_exception(std::move(error));
  } catch (const asio::multiple_exceptions& e) {
    return e.first_exception() ? failure_message(e.first_exception()) : e.what();
  } catch (const boost::system::system_error& e) {
    if (e.code() == asio::error::operation_aborted) return std::nullopt;
    return e.what();
  } catch (const std::exception& e) {
    return e.what();
  } catch (...) {
    return "unknown exception";
  }
}

// Lives in the frame of wait(). Cancelling a timer would wake a task too, but by way of the
// reactor: on a pool, that wakes another thread and loses the order.
struct Signal::Waiter : Link {
  using Handler = asio::async_result<asio::use_awaitable_t<>, void()>::handler_type;

  void wake() {
    if (!is_linked()) return;
    unlink();
    asio::post(std::move(*handler));
  }

  std::optional<Handler> handler;
};

Signal::Signal(Executor executor) : executor_(std::move(executor)) {}
Signal::Signal(Signal&&) noexcept = default;
Signal& Signal::operator=(Signal&&) noexcept = default;
Signal::~Signal() { notify_all(); }

Task<void> Signal::wait() {
  const ComponentState* owner = component_of(executor_);
  const TaskContext* caller = current_context();
  SKIFF_ENSURE(!owner || !caller || owner->strand == caller->component->strand,
               "a task waits for a Signal of another strand");
  Waiter waiter;
  auto suspend = [this, &waiter](Waiter::Handler handler) {
    asio::cancellation_slot slot =
        waiter.handler.emplace(std::move(handler)).get_cancellation_slot();
    waiters_.push_back(waiter);
    if (slot.is_connected()) slot.assign([&waiter](asio::cancellation_type) { waiter.wake(); });
  };
  co_await asio::async_initiate<const asio::use_awaitable_t<>, void()>(suspend,
                                                                       asio::use_awaitable);
  const auto state = co_await asio::this_coro::cancellation_state;
  if (state.cancelled() != asio::cancellation_type::none) throw_canceled();
}

void Signal::notify_all() {
  while (!waiters_.empty()) static_cast<Waiter&>(waiters_.front()).wake();
}

TaskGroup::TaskGroup(Executor executor) : executor_(executor), ended_(std::move(executor)) {}

TaskGroup::~TaskGroup() {
  for (const auto& entry : entries_) {
    log::error("base", "task group destroyed with a live task", {{"task", entry->name}});
  }
  SKIFF_ASSERT(entries_.empty(), "a task group was destroyed before its tasks were joined");
}

void TaskGroup::spawn(std::string name, Task<void> task) {
  auto entry = std::make_shared<Entry>();
  entry->name = std::move(name);
  const auto it = entries_.insert(entries_.end(), entry);
  ComponentState* const component = component_of(executor_);
  TaskContext* const context =
      component != nullptr ? component->acquire_context(&entry->name) : nullptr;
  // The handler keeps the entry alive: its signal must outlive the operation.
  auto on_end = [this, it, entry, context](std::exception_ptr error) {
    finished(it, std::move(error));
    if (context != nullptr) context->component->release_context(context);
  };
  const bool was_closed = closed_;
  asio::co_spawn(context != nullptr ? component_executor(context) : executor_, std::move(task),
                 asio::bind_cancellation_slot(entry->signal.slot(), std::move(on_end)));
  if (was_closed) cancel(std::move(entry));
}

void TaskGroup::finished(std::list<std::shared_ptr<Entry>>::iterator entry,
                         std::exception_ptr error) {
  if (const auto failure = error ? failure_message(std::move(error)) : std::nullopt) {
    if (ComponentState* component = component_of(executor_)) {
      component->fail((*entry)->name, *failure);
    } else {
      log::error("base", "task failed", {{"task", (*entry)->name}, {"error", *failure}});
      SKIFF_ASSERT(false, "an exception escaped from a task that is not supervised");
    }
  }
  (*entry)->ended = true;
  entries_.erase(entry);
  if (entries_.empty()) ended_.notify_all();
}

std::vector<std::string> TaskGroup::names() const {
  std::vector<std::string> out;
  for (const auto& entry : entries_) out.push_back(entry->name);
  return out;
}

void TaskGroup::cancel() {
  closed_ = true;
  // Emitting may finish tasks at once, which takes them off the list: walk a copy.
  for (const auto& entry : std::vector(entries_.begin(), entries_.end())) cancel(entry);
}

void TaskGroup::cancel(std::shared_ptr<Entry> entry) {
  // From another thread, this runs later. The task may have ended by then, and co_spawn's
  // cancellation handler would access freed memory.
  asio::dispatch(executor_, [entry = std::move(entry)] {
    if (!entry->ended) entry->signal.emit(asio::cancellation_type::terminal);
  });
}

Task<void> TaskGroup::join() {
  // A joiner that is itself being cancelled must still wait: the tasks use what it is about to
  // free.
  const bool throws = co_await asio::this_coro::throw_if_cancelled();
  co_await asio::this_coro::throw_if_cancelled(false);
  while (!entries_.empty()) {
    try {
      co_await ended_.wait();
    } catch (const boost::system::system_error& error) {
      if (error.code() != asio::error::operation_aborted) throw;
    }
  }
  co_await asio::this_coro::throw_if_cancelled(throws);
}

Task<void> race(Task<void> one, Task<void> other) {
  const Executor executor = co_await asio::this_coro::executor;
  auto branches = asio::experimental::make_parallel_group(
      asio::co_spawn(executor, std::move(one), asio::deferred),
      asio::co_spawn(executor, std::move(other), asio::deferred));
  const auto [order, one_error, other_error] =
      co_await branches.async_wait(CancelOtherBranch(), asio::deferred);
  const std::exception_ptr first = order[0] == 0 ? one_error : other_error;
  const std::exception_ptr second = order[0] == 0 ? other_error : one_error;
  if (first && failure_message(first)) std::rethrow_exception(unwrap_exception(first));
  // An I/O error in the cancelled branch is an effect of the cancellation.
  if (second && (first || !is_system_error(second)))
    std::rethrow_exception(unwrap_exception(second));
}

BlockingPool::BlockingPool(std::size_t threads) {
  if (threads > 0) pool_ = std::make_unique<asio::thread_pool>(threads);
  // The work of a single thread stays in order.
  if (threads > 1) asio::make_service<PoolQueue>(*pool_);
}

BlockingPool::~BlockingPool() { join(); }

void BlockingPool::join() {
  if (pool_) pool_->join();
}

void BlockingPool::post(std::function<void()> work) {
  if (!pool_) return work();
  asio::post(*pool_, [work = std::move(work)] {
    register_thread_arena();
    work();
  });
}

void BlockingPool::post_after(std::chrono::nanoseconds wait, std::function<void()> work) {
  if (!pool_ || wait <= wait.zero()) return post(std::move(work));
  auto timer = std::make_shared<asio::steady_timer>(*pool_, wait);
  timer->async_wait([timer, work = std::move(work)](boost::system::error_code) { work(); });
}

// Not a co_spawn on the pool: cancelling that would reach into a coroutine that another thread
// runs.
Task<void> BlockingPool::on_pool(std::function<void()> work) {
  auto start = [this](auto handler, std::function<void()> w) {
    const auto caller_executor = asio::get_associated_executor(handler);
    auto guard = asio::make_work_guard(caller_executor);
    const Activity::View view =
        Activity::current() ? Activity::current()->view() : Activity::View();
    const std::string ns(view.ns);
    std::optional<Subject> sampled;  // a copy, because the activity may end meanwhile
    if (work_is_sampled && !view.operation.empty()) {
      sampled = {.operation = std::string(view.operation),
                 .resource = std::string(view.resource),
                 .ns = ns,
                 .name = std::string(view.name)};
    }
    auto job = [handler = std::move(handler), w = std::move(w), caller_executor, sampled,
                guard = std::move(guard), context = current_context()]() mutable {
      // A crash on this thread counts against the object that the waiting task works on.
      use_signal_stack();
      set_waiting_context(context);
      register_thread_arena();
      if (sampled) {
        const Activity::View work{sampled->operation, sampled->resource, sampled->ns,
                                  sampled->name};
        publish_work(&work);
      }
      w();
      if (sampled) publish_work(nullptr);
      set_waiting_context(nullptr);
      asio::post(caller_executor, std::move(handler));
    };
    if (!asio::has_service<PoolQueue>(*pool_)) {
      asio::post(*pool_, std::move(job));
      return;
    }
    PoolQueue& queue = asio::use_service<PoolQueue>(*pool_);
    queue.push(ns, [shared = std::make_shared<decltype(job)>(std::move(job))] { (*shared)(); });
    asio::post(*pool_, [&queue] { queue.pop()(); });
  };
  // Asio takes references, but moves the arguments into its coroutine.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wreturn-local-addr"
  return asio::async_initiate<const asio::use_awaitable_t<>, void()>(
      std::move(start), asio::use_awaitable, std::move(work));
#pragma GCC diagnostic pop
}

void log_contained(const Env& env, std::string_view component, std::string_view subject,
                   const std::string& error) {
  log::error(component, "unexpected exception", {{"subject", subject}, {"error", error}});
  if (env.metrics == nullptr) return;
  env.metrics
      ->counter("skiff_contained_failures_total",
                "Number of exceptions that failed a single key, pod or request.", {"component"},
                {std::string(component)})
      .add();
}

Error contain_exception(const Env& env, std::string_view component, std::string_view subject) {
  const std::optional<std::string> what = failure_message(std::current_exception());
  if (!what) std::rethrow_exception(unwrap_exception(std::current_exception()));
  log_contained(env, component, subject, *what);
  if (const Activity* activity = Activity::current()) activity->report("InternalError", *what);
  return {Code::internal, "internal error: " + *what};
}

Task<void> contain(Env env, std::string_view component, std::string subject, Task<void> task) {
  try {
    co_await std::move(task);
  } catch (...) {
    contain_exception(env, component, subject);
  }
}

Task<void> retry_on_exception(Env env, std::string_view component, std::string subject,
                              std::function<Task<void>()> start) {
  for (Backoff backoff(1s, 1min);;) {
    try {
      co_await start();
      co_return;
    } catch (...) {
      contain_exception(env, component, subject);
    }
    co_await env.clock->sleep_for(backoff.next());
  }
}

Task<bool> stop_requested() {
  const auto state = co_await asio::this_coro::cancellation_state;
  co_return state.cancelled() != asio::cancellation_type::none;
}

Task<void> yield() { co_await asio::post(asio::use_awaitable); }

}  // namespace skiff
