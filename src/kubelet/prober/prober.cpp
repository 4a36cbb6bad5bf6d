#include "prober/prober.hpp"

#include "prober/actions.hpp"
#include "skiff/base/contain.hpp"
#include "skiff/http/redirect.hpp"

namespace skiff::kubelet {
namespace {

const char* name_of(bool startup, bool liveness) {
  if (startup) return "Startup";
  return liveness ? "Liveness" : "Readiness";
}

// Returns the API status of this container ID, or null if there is none.
const Value* reported_status(const Value& pod, const std::string& container_id) {
  for (const char* list : {"containerStatuses", "initContainerStatuses"}) {
    for (const Value& status : pod["status"][list].items()) {
      if (status["containerID"].as_string() == "skiff://" + container_id) return &status;
    }
  }
  return nullptr;
}

constexpr int kMaxRedirects = 10;

// Returns the redirect target. Redirects to other hosts are not followed.
std::optional<std::string> redirect_of(const std::string& url,
                                       const http::ClientResponse& response) {
  std::string next(response.headers.get("Location"));
  const auto from = http::Url::parse(url);
  if (response.status / 100 != 3 || next.empty() || !from) return std::nullopt;
  next = http::resolve_location(*from, next);
  const auto to = http::Url::parse(next);
  if (!to || to->host != from->host) return std::nullopt;
  return next;
}

}  // namespace

Prober::Prober(Env env, runtime::Runtime& runtime, http::Client& http,
               client::EventRecorder& events, std::function<void()> changed)
    : env_(env), runtime_(runtime), http_(http), events_(events), changed_(std::move(changed)) {}

void Prober::watch(TaskGroup& group, ObjectPtr pod, const std::string& container,
                   const std::string& container_id, const std::string& address) {
  WatchedPtr& slot = watched_[container];
  if (slot && slot->id == container_id) return;
  if (slot) {
    slot->over = true;
    slot->started->notify_all();
  }
  slot = std::make_shared<Watched>();
  slot->pod = pod;
  slot->container = container;
  slot->id = container_id;
  slot->address = address;
  slot->started = std::make_unique<Signal>(env_.executor);
  const Value* spec = find_container(pod->root(), container);
  if (spec == nullptr) return;
  slot->health.started = !spec->has("startupProbe");
  slot->health.ready = slot->health.started && !spec->has("readinessProbe");
  // A kubelet restart must not make running pods unready, so this container's reported state
  // applies until a probe changes it.
  if (const Value* known = reported_status(pod->root(), container_id)) {
    slot->health.started = slot->health.started || (*known)["started"].as_bool();
    slot->health.ready = slot->health.ready || (*known)["ready"].as_bool();
  }
  const std::string name = "probe " + pod->key().to_string() + " " + container;
  const auto spawn = [&](Kind kind) {
    group.spawn(name, retry_on_exception(env_, "kubelet", name,
                                         [this, w = slot, kind] { return run(w, kind); }));
  };
  if (spec->has("startupProbe")) spawn(Kind::startup);
  if (spec->has("livenessProbe")) spawn(Kind::liveness);
  if (spec->has("readinessProbe")) spawn(Kind::readiness);
}

void Prober::forget(const std::string& container) {
  const auto it = watched_.find(container);
  if (it == watched_.end()) return;
  it->second->over = true;
  it->second->started->notify_all();
  watched_.erase(it);
}

Health Prober::health(const std::string& container) const {
  const auto it = watched_.find(container);
  return it != watched_.end() ? it->second->health : Health{};
}

Task<void> Prober::run(WatchedPtr w, Kind kind) {
  const char* field = kind == Kind::startup    ? "startupProbe"
                      : kind == Kind::liveness ? "livenessProbe"
                                               : "readinessProbe";
  const Value& probe = (*find_container(w->pod->root(), w->container))[field];
  const Duration period =
      std::chrono::seconds(std::max<std::int64_t>(1, probe["periodSeconds"].as_int(10)));
  const std::int64_t good_enough = std::max<std::int64_t>(1, probe["successThreshold"].as_int(1));
  const std::int64_t bad_enough = std::max<std::int64_t>(1, probe["failureThreshold"].as_int(3));
  const char* shown = name_of(kind == Kind::startup, kind == Kind::liveness);
  co_await env_.clock->sleep_for(std::chrono::seconds(probe["initialDelaySeconds"].as_int()));
  while (kind != Kind::startup && !w->health.started && !w->over) co_await w->started->wait();

  // Probe a new container at short, growing intervals to detect readiness early. These early
  // failures are not counted.
  Duration early = kind == Kind::liveness ? period : Duration(20ms);
  int good = 0;
  int bad = 0;
  while (!w->over) {
    const Result<void> verdict = co_await probe_once(w, &probe);
    if (w->over) break;
    if (verdict || early >= period) ++counts_[{w->container, shown, verdict.has_value()}];
    if (verdict) {
      early = period;
      bad = 0;
      ++good;
      if (good >= good_enough) evaluate(w, kind, true, good);
      if (kind == Kind::startup && w->health.started) co_return;
    } else if (early >= period) {
      good = 0;
      ++bad;
      const Value* container = find_container(w->pod->root(), w->container);
      const bool is_init =
          find_named((*w->pod)["spec"]["initContainers"], w->container) == container;
      events_.event(
          *w->pod, "Warning", "Unhealthy",
          std::string(shown) + " probe failed: " + verdict.error().message,
          std::string(is_init ? "spec.initContainers{" : "spec.containers{") + w->container + "}");
      if (bad >= bad_enough) evaluate(w, kind, false, bad);
    }
    co_await env_.clock->sleep_for(std::min(early, period));
    if (early < period) early *= 2;
  }
}

void Prober::evaluate(const WatchedPtr& w, Kind kind, bool good, int count) {
  const Health before = w->health;
  if (kind == Kind::readiness) {
    w->health.ready = good;
  } else if (!good) {
    w->health.failed_probe = kind;
  } else if (kind == Kind::startup) {
    w->health.started = true;
    const Value* spec = find_container(w->pod->root(), w->container);
    w->health.ready = !spec->has("readinessProbe");
    w->started->notify_all();
  }
  const bool differs = before != w->health;
  // Report a container that stays unhealthy again, in case the first kill failed.
  if (differs || (!good && kind != Kind::readiness && count > 0)) changed_();
}

Task<Result<void>> Prober::probe_once(WatchedPtr w, const Value* probe) {
  const Duration timeout =
      std::chrono::seconds(std::max<std::int64_t>(1, (*probe)["timeoutSeconds"].as_int(1)));
  if (probe->has("httpGet")) co_return co_await probe_http(w, probe, timeout);
  if (probe->has("tcpSocket")) co_return co_await probe_tcp(w, probe, timeout);
  if (probe->has("exec")) co_return co_await probe_exec(w, probe, timeout);
  co_return co_await probe_grpc(w, probe, timeout);
}

Task<Result<void>> Prober::probe_http(WatchedPtr w, const Value* probe, Duration timeout) {
  const Value* container = find_container(w->pod->root(), w->container);
  SKIFF_CO_TRY(http::ClientRequest request,
               http_request((*probe)["httpGet"], *container, w->address));
  const TimePoint end = env_.clock->now() + timeout;
  for (int i = 0; i <= kMaxRedirects; ++i) {
    request.timeout = std::max<Duration>(end - env_.clock->now(), 1ms);
    const Result<http::ClientResponse> response = co_await http_.request(request);
    if (!response) {
      if (response.error().code == Code::too_large) co_return Result<void>();  // it responded
      co_return unavailable("Get \"" + request.url + "\": " + response.error().message);
    }
    if (response->status < 200 || response->status >= 400) {
      co_return unavailable("HTTP probe failed with statuscode: " +
                            std::to_string(response->status));
    }
    auto next = redirect_of(request.url, *response);
    if (!next && response->status >= 300) {
      events_.event(*w->pod, "Warning", "ProbeWarning",
                    "Probe terminated redirects, Response body: " + response->body.substr(0, 256));
    }
    if (!next) co_return Result<void>();
    request.url = std::move(*next);
  }
  co_return unavailable("Get \"" + request.url + "\": too many redirects");
}

Task<Result<void>> Prober::probe_tcp(WatchedPtr w, const Value* probe, Duration timeout) {
  const Value& tcp = (*probe)["tcpSocket"];
  const Value* container = find_container(w->pod->root(), w->container);
  SKIFF_CO_TRY(const std::int64_t port, port_of(tcp["port"], *container));
  const std::string host(tcp["host"].as_string_or(w->address));
  std::string what = "dial tcp " + host_port(host, port);
  Task<Result<void>> attempt = connect_tcp(host, static_cast<std::uint16_t>(port));
  Result<void> done =
      co_await with_timeout<void>(*env_.clock, timeout, std::move(what), std::move(attempt));
  co_return done;
}

Task<Result<void>> Prober::probe_grpc(WatchedPtr w, const Value* probe, Duration timeout) {
  const Value& grpc = (*probe)["grpc"];
  const auto port = static_cast<std::uint16_t>(grpc["port"].as_int());
  const std::string host = w->address;
  Task<Result<void>> attempt = check_grpc_health(host, port, grpc["service"].as_string());
  std::string what = "health rpc of " + host_port(host, port);
  co_return co_await with_timeout<void>(*env_.clock, timeout, std::move(what), std::move(attempt));
}

Task<Result<void>> Prober::probe_exec(WatchedPtr w, const Value* probe, Duration timeout) {
  std::vector<std::string> command;
  for (const Value& part : (*probe)["exec"]["command"].items()) command.push_back(part.as_string());
  const std::string id = w->id;
  const Result<runtime::ExecResult> result =
      co_await runtime_.exec_sync(id, std::move(command), timeout);
  if (!result) {
    if (result.error().code == Code::timeout) {
      co_return unavailable(
          "command timed out after " +
          std::to_string(std::chrono::duration_cast<std::chrono::seconds>(timeout).count()) + "s");
    }
    co_return result.error();
  }
  if (result->exit_code == 0) co_return Result<void>();
  co_return unavailable(result->out + result->err);
}

}  // namespace skiff::kubelet
