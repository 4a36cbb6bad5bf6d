#include "skiff/lib/base/offload_batch.hpp"

#include <boost/asio/post.hpp>
#include <deque>

#include "fiber.hpp"
#include "stack_dump.hpp"
#include "strand.hpp"
#include "watched_step.hpp"

namespace skiff {
namespace {

// With fewer functions at a time, waking the threads costs more than it saves.
constexpr std::size_t kMinBatchedFunctions = 8;

// One call of run_batched(), in its frame.
struct BatchedCall {
  std::function<void(std::size_t)> function;
  std::size_t count = 0;
  std::size_t started = 0;
  std::size_t ended = 0;
  std::exception_ptr error;
  TaskContext* context = current_context();  // a crash counts against the caller's object
  std::function<void()> resume_caller;
};

struct BatchedFunction {
  BatchedCall* call;
  std::unique_ptr<Fiber> fiber;
};
using FunctionBatch = std::vector<BatchedFunction>;

void end_function(BatchedCall& call, std::exception_ptr error) {
  if (!call.error) call.error = std::move(error);
  if (++call.ended == call.count) call.resume_caller();
}

void run_steps(const FunctionBatch& batch) {
  use_signal_stack();
  for (const BatchedFunction& function : batch) {
    const WatchedStep watched(function.fiber->step_output());
    set_waiting_context(function.call->context);
    function.fiber->run_step();
  }
  set_waiting_context(nullptr);
}

thread_local BatchPool::State* batch_pool = nullptr;  // NOLINT: Env has no access to it

}  // namespace

// A handler that fails to allocate would leave callers waiting for ever, so those are noexcept.
struct BatchPool::State : std::enable_shared_from_this<State> {
  // Lets the handlers that are ready add their functions first.
  void schedule() {
    if (scheduled) return;
    asio::post(loop, [weak = weak_from_this()] {
      const auto self = weak.lock();
      if (!self) return;
      self->scheduled = false;
      self->counted = 0;
      self->start_batches();
      if (!self->released.empty())
        self->threads->post([data = std::exchange(self->released, {})] {});
    });
    scheduled = true;
  }

  std::unique_ptr<Fiber> take_fiber() {
    if (!threads) threads.emplace(thread_count);
    if (idle.empty()) return std::make_unique<Fiber>();
    std::unique_ptr<Fiber> fiber = std::move(idle.back());
    idle.pop_back();
    return fiber;
  }

  void start_batches() noexcept {
    while (!waiting.empty() && running_batches < max_batches) {
      const auto batch = std::make_shared<FunctionBatch>();
      while (!waiting.empty() && batch->size() < kBatchSize) {
        BatchedCall* call = waiting.front();
        const std::size_t index = call->started++;
        // Callers take turns, so that one with many functions does not delay the others.
        waiting.pop_front();
        if (call->started < call->count) waiting.push_back(call);
        try {
          batch->push_back({call, take_fiber()});
          batch->back().fiber->assign([call, index] { call->function(index); });
          ++running_functions;
        } catch (...) {
          end_function(*call, std::current_exception());
        }
      }
      ++running_batches;
      advance(batch);
    }
  }

  // Runs each function up to its next step, and hands those steps to a thread.
  void advance(const std::shared_ptr<FunctionBatch>& batch) noexcept {
    TaskContext* const own = current_context();
    for (auto& [call, fiber] : *batch) {
      switch_context(call->context);
      if (fiber->resume()) continue;
      end_function(*call, fiber->take_error());
      idle.push_back(std::move(fiber));
      --running_functions;
    }
    switch_context(own);
    std::erase_if(*batch, [](const BatchedFunction& function) { return !function.fiber; });
    if (batch->empty()) {
      --running_batches;
      if (!waiting.empty()) schedule();
      return;
    }
    threads->post([this, batch, work = asio::make_work_guard(loop)]() noexcept {
      run_steps(*batch);
      asio::post(loop, [this, batch] { advance(batch); });
    });
  }

  Executor loop;
  std::size_t thread_count = 0;
  std::size_t max_batches = 0;
  bool scheduled = false;
  std::size_t counted = 0;  // by should_batch(), in this iteration of the loop
  std::size_t running_batches = 0;
  std::size_t running_functions = 0;
  std::deque<BatchedCall*> waiting;  // those with functions that have not started
  std::vector<std::unique_ptr<Fiber>> idle;
  std::vector<std::shared_ptr<void>> released;
  std::optional<BlockingPool> threads;
};

BatchPool::BatchPool(Executor loop, std::size_t threads, std::size_t batches)
    : state_(std::make_shared<State>()) {
  SKIFF_ASSERT(batch_pool == nullptr && batches > 0, "expected one pool with batches");
  state_->loop = std::move(loop);
  state_->thread_count = threads;
  state_->max_batches = batches;
  batch_pool = state_.get();
}

BatchPool::~BatchPool() { batch_pool = nullptr; }

bool should_batch(std::size_t functions) {
  if (batch_pool == nullptr || functions == 0) return false;
  batch_pool->schedule();
  batch_pool->counted += functions;
  return batch_pool->counted + batch_pool->running_functions > kMinBatchedFunctions;
}

Task<void> run_batched(std::size_t count, std::function<void(std::size_t)> function) {
  SKIFF_ASSERT(batch_pool != nullptr, "there is no pool");
  if (count == 0) co_return;
  BatchedCall call;
  call.function = std::move(function);
  call.count = count;
  // The operation has no cancellation handler, because the functions use the caller's frame.
  auto start = [&call](auto handler) noexcept {
    call.resume_caller = [shared = std::make_shared<decltype(handler)>(std::move(handler))] {
      asio::post(std::move(*shared));
    };
    batch_pool->waiting.push_back(&call);
    batch_pool->schedule();
  };
  co_await asio::async_initiate<const asio::use_awaitable_t<>, void()>(start, asio::use_awaitable);
  if (call.error) std::rethrow_exception(call.error);
}

void release_batched(std::shared_ptr<void> data) {
  SKIFF_ASSERT(batch_pool != nullptr && batch_pool->threads, "the pool has not been used");
  batch_pool->released.push_back(std::move(data));
  batch_pool->schedule();
}

}  // namespace skiff
