#include "skiff/lib/base/strand.hpp"

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/executor_work_guard.hpp>

#include "component.hpp"
#include "skiff/lib/base/watchdog.hpp"
#include "stack_dump.hpp"

namespace skiff {
namespace {

void run_pool_thread(asio::io_context* io) {
  ::pthread_setname_np(::pthread_self(), "strands");
  use_signal_stack();
  const WatchedThread watched;
  do {
    WatchedThread::on_iteration_end();  // only one of the idle threads waits in the poll
  } while (io->run_one() > 0);
}

// The state of run_on(). A cancellation can arrive after the caller has resumed.
struct Crossing {
  using Handler = asio::async_result<asio::use_awaitable_t<>, void()>::handler_type;

  Executor executor;
  Task<void> task;
  const TaskContext* caller = nullptr;
  std::optional<Handler> resume_caller;
  std::exception_ptr error;
  asio::cancellation_signal cancellation;
  bool ended = false;

  // co_spawn would keep a reference to the exception while the caller handles it.
  Task<void> run() {
    try {
      co_await std::move(task);
    } catch (...) {
      error = std::current_exception();
      // So would the branches of a cancelled race(). ThreadSanitizer cannot see that count.
      if (failure_message(error)) co_return;
      error = std::make_exception_ptr(boost::system::system_error(asio::error::operation_aborted));
    }
  }
};

void start_crossing(const std::shared_ptr<Crossing>& c) {
  ComponentState* const component = component_of(c->executor);
  TaskContext* const context = component ? component->acquire_context(nullptr, c->caller) : nullptr;
  auto on_end = [c, context](const std::exception_ptr&) {
    c->ended = true;
    if (context != nullptr) context->component->release_context(context);
    asio::post(std::move(*c->resume_caller));
  };
  asio::co_spawn(context != nullptr ? component_executor(context) : c->executor, c->run(),
                 asio::bind_cancellation_slot(c->cancellation.slot(), std::move(on_end)));
}

}  // namespace

struct StrandPool::State {
  State(Env e, std::size_t count) : env(std::move(e)), has_threads(count > 0), threads(count) {}

  Env env;
  bool has_threads;
  asio::io_context io;
  std::list<Strand> strands;
  BlockingPool threads;
  asio::executor_work_guard<LoopExecutor> work{io.get_executor()};
};

StrandPool::StrandPool(Env env, std::size_t threads)
    : state_(std::make_unique<State>(std::move(env), threads)) {
  for (std::size_t i = 0; i < threads; ++i) {
    state_->threads.post(std::bind_front(run_pool_thread, &state_->io));
  }
}

StrandPool::~StrandPool() = default;

Env StrandPool::make_strand(std::string_view name) {
  const ComponentState* main = component_of(state_->env.executor);
  if (main == nullptr) return state_->env;
  asio::io_context& io = state_->has_threads ? state_->io : *main->supervisor->loop;
  // A strand with more work then stays on its thread, instead of waking another.
  const LoopExecutor inner =
      asio::require(io.get_executor(), asio::execution::relationship.continuation);
  return main->supervisor->env_of(state_->env, name, &state_->strands.emplace_back(inner));
}

// co_spawn on another executor would let a late cancellation use a task that has ended.
Task<void> run_on(Executor executor, Task<void> task) {
  const auto c =
      std::make_shared<Crossing>(std::move(executor), std::move(task), current_context());
  auto suspend = [&c](Crossing::Handler handler) {
    auto slot = c->resume_caller.emplace(std::move(handler)).get_cancellation_slot();
    const auto cancel = [c](asio::cancellation_type type) {
      asio::post(c->executor, [c, type] {
        if (!c->ended) c->cancellation.emit(type);
      });
    };
    if (slot.is_connected()) slot.assign(cancel);
    // After an exception here, the caller would wait forever.
    asio::post(c->executor, [c]() noexcept { start_crossing(c); });
  };
  co_await asio::async_initiate<const asio::use_awaitable_t<>, void()>(suspend,
                                                                       asio::use_awaitable);
  if (c->error) std::rethrow_exception(std::exchange(c->error, nullptr));
}

Task<void> call_on(Executor executor, std::function<void()> function) {
  const auto call = [&]() -> Task<void> { co_return function(); };
  co_await run_on(std::move(executor), call());
}

}  // namespace skiff
