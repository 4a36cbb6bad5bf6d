#include "programming_latency.hpp"

#include "skiff/lib/base/seconds.hpp"

namespace skiff::proxy {
namespace {

constexpr std::size_t kMaxTriggers = 10000;  // syncs can keep failing

const api::String& trigger_time(api::discoveryv1::EndpointSlice slice) {
  return slice.annotations()["endpoints.kubernetes.io/last-change-trigger-time"];
}

}  // namespace

ProgrammingLatency::ProgrammingLatency(Env env) : env_(env), started_(env.clock->wall()) {
  if (env.metrics == nullptr) return;
  seconds_ = &env.metrics->histogram(
      "kubeproxy_network_programming_duration_seconds",
      "Time in seconds from a change of a pod or Service until the Service rules reflect it.",
      {0.01, 0.05, 0.1, 0.25, 0.5, 1, 2, 5, 10, 30, 60, 120, 300});
}

void ProgrammingLatency::slice_changed(api::discoveryv1::EndpointSlice before,
                                       api::discoveryv1::EndpointSlice now) {
  if (seconds_ == nullptr || triggers_.size() >= kMaxTriggers) return;
  if (now.labels().contains("service.kubernetes.io/headless")) return;  // it has no rules
  const auto& text = trigger_time(now);
  if (text.empty() || trigger_time(before) == text) return;
  // The first list contains changes from long before this process started.
  const Result<WallTime> time = parse_clamped_time(text);
  if (time && *time >= started_) triggers_.push_back(*time);
}

void ProgrammingLatency::sync_succeeded() {
  const WallTime now = env_.clock->wall();
  const auto end = triggers_.begin() + static_cast<std::ptrdiff_t>(std::exchange(syncing_, 0));
  for (auto trigger = triggers_.begin(); trigger != end; ++trigger) {
    // The server's clock can be ahead of this node's.
    seconds_->observe(std::max(0.0, std::chrono::duration<double>(now - *trigger).count()));
  }
  triggers_.erase(triggers_.begin(), end);
}

}  // namespace skiff::proxy
