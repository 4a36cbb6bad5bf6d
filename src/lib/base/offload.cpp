#include "skiff/lib/base/offload.hpp"

#include "component.hpp"
#include "fiber.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/step_limit.hpp"
#include "skiff/lib/base/strand.hpp"
#include "watched_step.hpp"

namespace skiff {
namespace {

constexpr std::size_t kMiB = std::size_t{1} << 20U;
constexpr std::size_t kMinStepBytes = kMiB / 2;  // ordinary requests work however short memory is

// A thread, and a fiber for the functions whose steps it runs.
class Worker {
 public:
  explicit Worker(OffloadPool::Pause pause) : thread_(pause ? 0 : 1), pause_(std::move(pause)) {}

  Task<Result<void>> run(std::string flow, std::function<Result<void>()> function,
                         StepPlacement placement) {
    Result<void> result;
    fiber_.flow = std::move(flow);
    // So few expensive functions run in one iteration of the loop. Not after the function, whose
    // caller relies on the state that it saw last.
    if (fiber_.allowance && fiber_.allowance->spent() > LoopAllowance::kWork / 8) co_await yield();
    fiber_.allowance.reset();
    if (placement == StepPlacement::loop_first && !pause_) fiber_.allowance.emplace();
    fiber_.assign([&] { result = function(); });
    while (fiber_.resume()) {
      // The function is always resumed, even after a cancellation, so that its stack unwinds.
      try {
        if (pause_) co_await pause_();
        co_await thread_.run(std::bind_front(&Worker::run_step, this));
      } catch (...) {
        fiber_.fail_step(std::current_exception());
      }
    }
    if (const std::exception_ptr error = fiber_.take_error()) std::rethrow_exception(error);
    co_return result;
  }

 private:
  void run_step() {
    const WatchedStep watched(fiber_.step_output());
    fiber_.run_step();
  }

  BlockingPool thread_;
  OffloadPool::Pause pause_;
  Fiber fiber_;
};

thread_local OffloadPool::State* offload_pool = nullptr;  // NOLINT: Env has no access to it
thread_local bool in_step = false;                        // NOLINT
thread_local bool on_worker = false;                      // NOLINT

}  // namespace

struct OffloadPool::State {
  struct Ticket;
  struct Flow {
    std::list<Ticket*> waiting;
    std::size_t running = 0;
    std::uint64_t last_turn = 0;
  };

  // A place in the queue, and then the right to use one worker.
  struct Ticket {
    Ticket(State& state, const std::string& name, Executor executor)
        : pool(state),
          flow(pool.flows.try_emplace(name).first),
          position(flow->second.waiting.insert(flow->second.waiting.end(), this)),
          granted_signal(std::move(executor)) {
      pool.grant();
    }
    ~Ticket() {
      if (worker) pool.idle.push_back(std::move(worker));
      if (granted) {
        --flow->second.running;
        --pool.running;
      } else {
        flow->second.waiting.erase(position);
      }
      if (flow->second.running == 0 && flow->second.waiting.empty()) pool.flows.erase(flow);
      pool.grant();
    }
    Ticket(const Ticket&) = delete;
    Ticket& operator=(const Ticket&) = delete;

    State& pool;
    std::map<std::string, Flow>::iterator flow;
    std::list<Ticket*>::iterator position;
    Signal granted_signal;
    bool granted = false;
    std::unique_ptr<Worker> worker;
  };

  // Serves the flows that have waited longest for their turn.
  void grant() {
    while (running < threads) {
      Flow* next = nullptr;
      for (auto& [name, flow] : flows) {
        if (flow.waiting.empty() || 2 * flow.running >= threads) continue;
        if (next == nullptr || flow.last_turn < next->last_turn) next = &flow;
      }
      if (next == nullptr) return;
      Ticket* ticket = next->waiting.front();
      next->waiting.pop_front();
      next->last_turn = ++turns;
      ++next->running;
      ++running;
      ticket->granted = true;
      ticket->granted_signal.notify_all();
    }
  }

  std::size_t threads = 0;
  Pause pause;
  std::size_t running = 0;
  std::uint64_t turns = 0;
  std::map<std::string, Flow> flows;
  std::vector<std::unique_ptr<Worker>> idle;
};

OffloadPool::OffloadPool(std::size_t threads, Pause pause) : state_(std::make_unique<State>()) {
  SKIFF_ASSERT(offload_pool == nullptr && threads > 0, "expected one pool with threads");
  state_->threads = threads;
  state_->pause = std::move(pause);
  state_->idle.reserve(threads);
  offload_pool = state_.get();
}

OffloadPool::~OffloadPool() { offload_pool = nullptr; }

Task<Result<void>> run_offloading(std::string flow, std::function<Result<void>()> function,
                                  StepPlacement placement) {
  const Executor executor = co_await asio::this_coro::executor;
  // A fiber cannot follow a strand to another thread, so the event loop has them all.
  if (const ComponentState* component = component_of(executor); component && component->strand) {
    const auto on_loop = [&] {
      return run_offloading(std::move(flow), std::move(function), placement);
    };
    co_return co_await run_on(component->supervisor->env.executor, on_loop);
  }
  if (offload_pool == nullptr) co_return function();
  OffloadPool::State::Ticket ticket(*offload_pool, flow, executor);
  while (!ticket.granted) co_await ticket.granted_signal.wait();
  if (ticket.pool.idle.empty()) {
    ticket.worker = std::make_unique<Worker>(ticket.pool.pause);
  } else {
    ticket.worker = std::move(ticket.pool.idle.back());
    ticket.pool.idle.pop_back();
  }
  co_return co_await ticket.worker->run(std::move(flow), std::move(function), placement);
}

Result<void> offload_step(StepOutput output, Result<void> (*call)(void*), void* step) {
  if (in_step) return call(step);
  const std::size_t limit = MemoryMonitor::limit();
  const std::size_t max_bytes =
      memory_share(output == StepOutput::document ? Use::write_step : Use::response_step);
  // A request has several steps, and the reserve is left to the other components.
  const std::size_t reserve = memory_left_at(Pressure::critical);
  const std::size_t spare = std::max(MemoryMonitor::available(), reserve) - reserve;
  const std::size_t bytes = std::min(max_bytes, std::max(spare / 3, kMinStepBytes));
  // An unused server has less than the whole limit available, too.
  const bool low_on_memory = bytes < max_bytes && spare < limit / 2;
  const char* remedy = output == StepOutput::document
                           ? "make the object smaller"
                           : "request fewer objects with the limit parameter, or compact JSON";
  Result<void> result;
  bool timed_out = false;
  const auto run = [&] {
    in_step = true;
    const ScopeExit leave([] { in_step = false; });
    try {
      const StepLimit step_limit(bytes);
      result = call(step);
    } catch (const StepLimit::OutOfMemory&) {
      result = low_on_memory ? low_memory_error()
                             : Error{Code::too_large,
                                     fmt::format("the request needs more than {} MiB of memory; {}",
                                                 bytes / kMiB, remedy)};
    } catch (const StepLimit::OutOfTime&) {
      timed_out = true;
    }
  };
  if (Fiber::running == nullptr) {
    run();
  } else if (auto& allowance = Fiber::running->allowance; !allowance || !allowance->attempt(run)) {
    const auto run_on_worker = [&run] {
      on_worker = true;
      const ScopeExit leave([] { on_worker = false; });
      run();
    };
    Fiber::running->suspend(run_on_worker, output);
  }
  if (!timed_out) return result;
  log::warn("watchdog", "ended a request that used too much CPU time",
            {{"user", Fiber::running->flow}});
  return Error{Code::too_large, fmt::format("the request needs too much CPU time; {}", remedy)};
}

bool is_on_worker() noexcept { return on_worker; }

}  // namespace skiff
