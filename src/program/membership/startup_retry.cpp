#include "startup_retry.hpp"

#include "skiff/lib/base/log.hpp"

namespace skiff::membership {

Task<Result<void>> StartupRetry::wait(Error error) {
  if (!deadline_) deadline_ = clock_.now() + limit_;
  if (clock_.now() >= *deadline_)
    co_return annotate(error, fmt::format("failed to {} within {} s", step_, limit_ / 1s));
  if (std::exchange(logged_, error.message) != error.message)
    log::info("membership", "waiting to " + step_, {{"cause", error}});
  co_await clock_.sleep_for(backoff_.next());
  co_return Result<void>();
}

Task<Result<void>> StartupRetry::wait_for_store(const store::Store* store, Error error) {
  // A Raft member may not have a leader yet, and etcd's response may be lost.
  const bool temporary = error.code == Code::unavailable || error.code == Code::timeout;
  if (temporary && !store->append_error()) co_return co_await wait(std::move(error));
  co_return annotate(store->append_error().value_or(error), "failed to " + step_);
}

}  // namespace skiff::membership
