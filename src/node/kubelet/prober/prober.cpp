#include "prober/prober.hpp"

#include <fmt/format.h>
#include <sys/stat.h>

#include "prober/actions.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/wellknown/paused_pod.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "spec/environment.hpp"

namespace skiff::kubelet {
namespace {

const char* name_of(ProbeType type) {
  if (type == ProbeType::startup) return "Startup";
  return type == ProbeType::liveness ? "Liveness" : "Readiness";
}

api::corev1::Probe probe_of(api::corev1::Container container, ProbeType type) {
  if (type == ProbeType::startup) return container.startup_probe();
  return type == ProbeType::liveness ? container.liveness_probe() : container.readiness_probe();
}

std::int64_t positive_or(std::int64_t value, std::int64_t fallback) {
  return value > 0 ? value : fallback;
}

// As upstream, only literal values are substituted: a variable with valueFrom is empty.
Result<std::vector<std::string>> probe_command(api::corev1::ExecAction action,
                                               api::corev1::Container container) {
  Environment literals;
  for (const auto variable : container.env()) literals.put(variable.name(), variable.value());
  // Each running probe holds its command, outside the account for starting containers.
  Budget bytes(64U << 10U);
  std::vector<std::string> command = api::to_vector(action.command());
  for (std::string& word : command) {
    SKIFF_TRY(word, expand(word, literals, bytes));
  }
  return command;
}

bool is_inconclusive(const Result<void>& result) {
  return !result && result.error().reason == kInconclusive;
}

// Whether a snapshot has had the pod with this directory paused during the last `period`.
bool was_paused(const std::string& directory, Duration period) {
  constexpr Duration kGranularity = 1s;  // of file times
  struct stat status {};
  if (::stat((directory + wellknown::kPausedFile).c_str(), &status) == 0) return true;
  if (::stat((directory + wellknown::kResumedFile).c_str(), &status) != 0) return false;
  const auto age = RealClock().wall() - WallTime(std::chrono::seconds(status.st_ctim.tv_sec));
  return age >= 0s && age <= period + kGranularity;
}

}  // namespace

void Prober::watch(TaskGroup& group, ProbeTarget target) {
  const api::corev1::Container container = target.container;
  const auto known = watched_.find(container.name());
  if (known != watched_.end() && known->second->target.id == target.id) return;
  forget(container.name());
  const auto w = std::make_shared<Watched>(std::move(target), env_.executor);
  watched_[container.name()] = w;
  const bool started = !container.startup_probe().is_set() || w->target.reported.started();
  w->health.started = started;
  w->health.ready = (started && !container.readiness_probe().is_set()) ||
                    (w->target.reported.ready() && api::is_ready(*w->target.pod));
  const std::string name = "probe " + w->target.pod->key().to_string() + " " + container.name();
  for (const ProbeType type : {ProbeType::startup, ProbeType::liveness, ProbeType::readiness}) {
    if (!probe_of(container, type).is_set()) continue;
    // A previous kubelet saw it succeed. Another success would reset the readiness.
    if (type == ProbeType::startup && w->health.started) continue;
    group.spawn(
        name, retry_on_exception(env_, "kubelet", name, [this, w, type] { return run(w, type); }));
  }
}

void Prober::forget(const std::string& container) {
  const auto it = watched_.find(container);
  if (it == watched_.end()) return;
  it->second->forgotten = true;
  it->second->changed.notify_all();
  watched_.erase(it);
}

void Prober::keep_only_readiness() {
  for (const auto& [name, watched] : watched_) watched->only_readiness = true;
}

Health Prober::health(const std::string& container) const {
  const auto it = watched_.find(container);
  return it != watched_.end() ? it->second->health : Health{};
}

Task<void> Prober::run(WatchedPtr w, ProbeType type) {
  const ProbeTarget& target = w->target;
  const api::corev1::Probe probe = probe_of(target.container, type);
  const Duration period = std::chrono::seconds(positive_or(probe.period_seconds(), 10));
  Clock& clock = *env_.clock;
  const Duration initial_delay = std::chrono::seconds(probe.initial_delay_seconds());
  const Duration age =
      target.started_at ? Duration(clock.wall() - *target.started_at) : Duration(0);
  const TimePoint origin = clock.now() - std::max(age, Duration(0));
  co_await clock.sleep_until(origin + initial_delay);
  while (type != ProbeType::startup && !w->health.started && !w->forgotten)
    co_await w->changed.wait();

  // As upstream, probes begin at the next multiple of the period, but readiness is also probed
  // earlier. Those probes have short, growing intervals, and their failures do not count.
  const TimePoint first = origin + ((clock.now() - origin) / period + 1) * period;
  bool early = type == ProbeType::readiness;
  if (!early) co_await clock.sleep_until(first);
  Backoff early_delays(20ms, period);
  std::int64_t successes = 0, failures = 0;  // consecutive
  const auto ended = [&] {
    return w->forgotten ||
           (type != ProbeType::readiness && (w->only_readiness || w->health.failed_probe));
  };
  while (!ended()) {
    constexpr int kAttempts = 3;
    const TimePoint start = clock.now();
    Result<void> result = co_await probe_once(&target, type);
    for (int i = 1; i < kAttempts && !early && is_inconclusive(result); ++i)
      result = co_await probe_once(&target, type);
    if (ended()) break;
    early = early && !result && start < first;
    const TimePoint next = early ? std::min(start + early_delays.next(), first) : start + period;
    if (!result && was_paused(directory_, clock.now() - start)) {
      co_await clock.sleep_until(next);
      continue;
    }
    if (!early && is_inconclusive(result)) {
      events_.event(*target.pod, "Warning", "Unhealthy",
                    fmt::format("{} probe errored and resulted in unknown state: {}", name_of(type),
                                result.error().message),
                    target.field_path);
      co_await clock.sleep_until(next);
      continue;
    }
    if (!early) ++counts_[{target.container.name(), name_of(type), result.has_value()}];
    if (result) {
      failures = 0;
      if (++successes >= probe.success_threshold()) update_health(*w, type, true);
      if (type == ProbeType::startup && w->health.started) co_return;
    } else if (!early) {
      successes = 0;
      events_.event(*target.pod, "Warning", "Unhealthy",
                    std::string(name_of(type)) + " probe failed: " + result.error().message,
                    target.field_path);
      if (++failures >= positive_or(probe.failure_threshold(), 3)) update_health(*w, type, false);
    }
    co_await clock.sleep_until(next);
  }
}

void Prober::update_health(Watched& w, ProbeType type, bool succeeded) {
  const Health before = w.health;
  if (type == ProbeType::readiness) {
    w.health.ready = succeeded;
  } else if (!succeeded) {
    w.health.failed_probe = type;
  } else if (type == ProbeType::startup) {
    w.health.started = true;
    w.health.ready = !w.target.container.readiness_probe().is_set();
    w.changed.notify_all();
  }
  if (w.health != before) changed_();
}

Task<Result<void>> Prober::probe_once(const ProbeTarget* target, ProbeType type) {
  const api::corev1::Probe probe = probe_of(target->container, type);
  const Duration timeout = std::chrono::seconds(positive_or(probe.timeout_seconds(), 1));
  if (probe.has_http_get()) return probe_http(target, type, probe.http_get(), timeout);
  if (probe.has_tcp_socket()) {
    return check_tcp(env_.clock, &lookups_, probe.tcp_socket(), target->container, target->address,
                     timeout);
  }
  if (probe.has_exec()) return probe_exec(target, probe.exec(), timeout);
  const auto port = static_cast<std::uint16_t>(probe.grpc().port());
  return with_timeout(*env_.clock, timeout,
                      "health rpc of " + join_host_port(target->address, port),
                      check_grpc_health(target->address, port, probe.grpc().service()));
}

Task<Result<void>> Prober::probe_http(const ProbeTarget* target, ProbeType type,
                                      api::corev1::HTTPGetAction action, Duration timeout) {
  SKIFF_CO_TRY(http::ClientRequest request,
               http_request(action, target->container, target->address, "kube-probe"));
  const TimePoint deadline = env_.clock->now() + timeout;
  const std::string what = "GET " + request.url;
  SKIFF_CO_TRY(const auto response, co_await with_timeout(*env_.clock, timeout, what,
                                                          http_get(&http_, std::move(request))));
  const Result<std::string> body =
      co_await with_timeout(*env_.clock, std::max<Duration>(deadline - env_.clock->now(), 1ms),
                            what, read_body_start(response.get()));
  if (!body) co_return inconclusive(body.error().message);  // as upstream, whatever the status
  const int status = response->status();
  if (status < 200 || status >= 400)
    co_return unavailable(fmt::format("HTTP probe failed with statuscode: {}", status));
  if (status >= 300) {
    events_.event(*target->pod, "Warning", "ProbeWarning",
                  fmt::format("{} probe warning: Probe terminated redirects, Response body: {}",
                              name_of(type), body->substr(0, 256)),
                  target->field_path);
  }
  co_return Result<void>();
}

Task<Result<void>> Prober::probe_exec(const ProbeTarget* target, api::corev1::ExecAction action,
                                      Duration timeout) {
  SKIFF_CO_TRY(auto command, probe_command(action, target->container));
  const Result<runtime::ExecResult> result =
      co_await runtime_.exec_sync(target->id, command, timeout);
  if (!result) {
    if (result.error().code == Code::timeout) {
      co_return unavailable(fmt::format(R"(command timed out: "{}" timed out after {}s)",
                                        join(command, " "), timeout / 1s));
    }
    co_return inconclusive(result.error().message);
  }
  if (result->exit_code == 0) co_return Result<void>();
  co_return unavailable((result->out + result->err).substr(0, kMaxProbeOutput));
}

}  // namespace skiff::kubelet
