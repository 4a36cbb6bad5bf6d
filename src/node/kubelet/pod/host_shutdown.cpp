#include "pod/host_shutdown.hpp"

#include <cstdlib>

#include "pod/worker.hpp"

namespace skiff::kubelet {
namespace {

Task<void> shut_down_class(const Context* ctx, bool critical, Duration grace) {
  constexpr const char* kMessage = "Pod was terminated in response to imminent node shutdown.";
  PodWorkers ending;
  for (const auto& worker : ctx->workers()) {
    const bool is_critical = worker->pod()->spec().priority() >= kSystemCriticalPriority;
    if (is_critical != critical) continue;
    if (ctx->rejects_for_shutdown && !is_static_uid(worker->pod()->uid())) {
      worker->fail({"Terminated", kMessage, true}, grace);
    } else {
      worker->suspend(grace);
    }
    ending.push_back(worker);
  }
  co_await wait_released(ctx->env.clock, std::move(ending), grace);
}

}  // namespace

Task<void> shut_down_pods(const Context* ctx) {
  const Options& options = ctx->options;
  // The container image sets this, because there the engine's stop timeout is the limit.
  const bool full_grace = std::getenv("SKIFF_FULL_GRACE_PERIODS") != nullptr;
  const Duration default_grace = full_grace ? 3600s : 10s;
  const Duration default_critical = full_grace ? 3600s : 5s;
  const bool configured = options.shutdown_grace > Duration::zero();
  const Duration critical = configured ? options.shutdown_grace_critical : default_critical;
  const Duration others = configured ? options.shutdown_grace - critical : default_grace;
  co_await shut_down_class(ctx, false, others);
  co_await shut_down_class(ctx, true, critical);
}

}  // namespace skiff::kubelet
