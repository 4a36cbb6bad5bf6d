#include "core/read_barrier.hpp"

#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::registry {
namespace {

// Longer than an ordinary election.
constexpr Duration kLeaderWait = 3s;
// For a leader or datastore that does not respond, or a local copy that does not advance.
constexpr Duration kBarrierTimeout = 5s;
constexpr Duration kBarrierRetry = 20ms;

Error not_current(const std::string& cause) {
  return unavailable("failed to confirm that this server's data is current: " + cause +
                     "; use another server, or run skiff status");
}

}  // namespace

Task<Result<void>> ReadBarrier::wait() {
  if (!store_.may_lag()) co_return Result<void>();
  const bool idle = !running_ && !next_;
  if (!next_) next_ = std::make_shared<Round>(env_.executor, env_.clock->now());
  const std::shared_ptr<Round> round = next_;
  if (idle) tasks_.spawn("registry: read barrier", run_rounds());
  while (!round->outcome) co_await round->ended.wait();
  co_return *round->outcome;
}

Task<void> ReadBarrier::run_rounds() {
  const ScopeExit fail_remaining([this] {  // when the registry's tasks are cancelled
    for (std::shared_ptr<Round>* slot : {&running_, &next_}) {
      const std::shared_ptr<Round> round = std::exchange(*slot, nullptr);
      if (!round) continue;
      round->outcome.emplace(not_current("the server is stopping"));
      round->ended.notify_all();
    }
  });
  while ((running_ = std::exchange(next_, nullptr))) {
    // A round that has waited for a slow predecessor still gets time for one attempt.
    const Duration left = running_->created + kBarrierTimeout - env_.clock->now();
    Result<void> outcome =
        co_await contain(env_, "registry", "read barrier",
                         with_timeout(*env_.clock, std::max<Duration>(left, 1s), "replication",
                                      confirm(running_->created + kLeaderWait)));
    if (!outcome) outcome = not_current(outcome.error().message);
    running_->outcome.emplace(std::move(outcome));
    running_->ended.notify_all();
  }
}

Task<Result<void>> ReadBarrier::confirm(TimePoint deadline) {
  for (;;) {
    const Result<store::Revision> reached = co_await store_.barrier();
    if (reached) co_return Result<void>();
    if (env_.clock->now() >= deadline) co_return reached.error();
    co_await env_.clock->sleep_for(kBarrierRetry);
  }
}

}  // namespace skiff::registry
