#include "skiff/lib/base/isolated_calls.hpp"

#include <fmt/format.h>

#include <atomic>
#include <boost/asio/post.hpp>
#include <map>
#include <optional>
#include <thread>

#include "skiff/lib/base/heap.hpp"
#include "skiff/lib/base/thread_mutex.hpp"
#include "stack_dump.hpp"

namespace skiff {
namespace {

struct IsolatedCall {
  IsolatedCall(Executor executor, TimePoint now) : started(now), done(std::move(executor)) {}
  TimePoint started;
  std::optional<TimePoint> finished;
  std::shared_ptr<const std::any> value;
  std::exception_ptr error;
  Signal done;
};

// How threads reach the event loop, which a blocked thread may outlive.
struct LoopHandle {
  ThreadMutex mutex;
  std::optional<Executor> executor SKIFF_GUARDED_BY(mutex);  // empty once the owner is destroyed
};

// A pool without threads runs posted work on the caller's thread.
bool runs_inline(BlockingPool* pool) {
  if (pool == nullptr) return true;
  const auto same = std::make_shared<std::atomic<bool>>(false);
  pool->post([same, caller = std::this_thread::get_id()] {
    if (std::this_thread::get_id() == caller) *same = true;
  });
  return *same;
}

Task<void> until_finished(std::shared_ptr<IsolatedCall> call) {
  while (!call->finished) co_await call->done.wait();
}

Task<Result<void>> wait_for_call(Clock* clock, std::shared_ptr<IsolatedCall> call, Duration limit) {
  if (limit == IsolatedCalls::kNoLimit) {
    co_await until_finished(call);
  } else if (!call->finished && clock->now() < call->started + limit) {
    co_await race(until_finished(call), clock->sleep_until(call->started + limit));
  }
  if (call->finished) co_return Result<void>();
  co_return Error{Code::timeout,
                  fmt::format("timed out after {}s: a file system is slow or does not respond",
                              std::chrono::duration_cast<std::chrono::seconds>(limit).count())};
}

}  // namespace

struct IsolatedCalls::State : std::enable_shared_from_this<State> {
  explicit State(Env e) : env(std::move(e)), is_inline(runs_inline(env.blocking)) {
    const ThreadLock lock(loop->mutex);
    loop->executor = env.executor;
  }
  ~State() {
    const ThreadLock lock(loop->mutex);
    loop->executor.reset();
  }

  Result<void> start(const std::string& key, Work work) {
    auto body = [loop = loop, owner = weak_from_this(), key, work = std::move(work)] {
      use_signal_stack();
      register_thread_arena();
      std::shared_ptr<const std::any> value;
      std::exception_ptr error;
      try {
        value = std::make_shared<const std::any>(work());
      } catch (...) {
        error = std::current_exception();
      }
      const ThreadLock lock(loop->mutex);
      if (!loop->executor) return;
      asio::post(*loop->executor, [owner, key, value = std::move(value), error] {
        if (const auto state = owner.lock()) state->finish(key, value, error);
      });
    };
    try {
      std::thread(std::move(body)).detach();
    } catch (const std::system_error& failure) {
      return unavailable("failed to create a thread: " + failure.code().message());
    }
    calls[key] = std::make_shared<IsolatedCall>(env.executor, env.clock->now());
    return {};
  }

  void finish(const std::string& key, std::shared_ptr<const std::any> value,
              std::exception_ptr error) {
    const auto entry = calls.find(key);
    IsolatedCall& call = *entry->second;
    call.value = std::move(value);
    call.error = std::move(error);
    call.finished = env.clock->now();
    call.done.notify_all();
    const bool has_waiters = entry->second.use_count() > 1;
    if (has_waiters) calls.erase(entry);
  }

  Env env;
  bool is_inline;
  std::shared_ptr<LoopHandle> loop = std::make_shared<LoopHandle>();
  std::map<std::string, std::shared_ptr<IsolatedCall>> calls;  // in progress, or retained
};

IsolatedCalls::IsolatedCalls(Env env, Duration retention)
    : env_(std::move(env)), retention_(retention) {}

IsolatedCalls::~IsolatedCalls() = default;

Task<IsolatedCalls::Outcome> IsolatedCalls::call(std::string key, Duration limit, Work work) {
  if (!state_) state_ = std::make_shared<State>(env_);
  if (state_->is_inline) co_return std::make_shared<const std::any>(work());
  const std::shared_ptr<State> state = state_;
  std::erase_if(state->calls, [oldest = env_.clock->now() - retention_](const auto& entry) {
    return entry.second->finished && *entry.second->finished <= oldest;
  });
  if (!state->calls.contains(key)) SKIFF_CO_CHECK(state->start(key, std::move(work)));
  const std::shared_ptr<IsolatedCall> call = state->calls.at(key);
  if (call->finished) state->calls.erase(key);
  SKIFF_CO_CHECK(co_await wait_for_call(env_.clock, call, limit));
  if (call->error) std::rethrow_exception(call->error);
  co_return call->value;
}

bool IsolatedCalls::is_inline() const { return runs_inline(env_.blocking); }

Task<Result<void>> IsolatedCalls::drain(std::string prefix, Duration limit) {
  while (const std::shared_ptr<State> state = state_) {
    const auto entry = state->calls.lower_bound(prefix);
    if (entry == state->calls.end() || !entry->first.starts_with(prefix)) break;
    const std::shared_ptr<IsolatedCall> call = entry->second;
    if (call->finished) state->calls.erase(entry);
    SKIFF_CO_CHECK(co_await wait_for_call(env_.clock, call, limit));
  }
  co_return Result<void>();
}

}  // namespace skiff
