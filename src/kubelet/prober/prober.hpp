// Startup, liveness and readiness probes of one pod's containers.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "pod/plan.hpp"
#include "skiff/client/reconcile.hpp"
#include "skiff/http/client.hpp"

namespace skiff::kubelet {

class Prober {
 public:
  // `changed` is called when a verdict changed. All references outlive the group passed to watch().
  Prober(Env env, runtime::Runtime& runtime, http::Client& http, client::EventRecorder& events,
         std::function<void()> changed);

  // Starts probing a running container. A no-op if called again with the same id.
  void watch(TaskGroup& group, ObjectPtr pod, const std::string& container,
             const std::string& container_id, const std::string& address);
  void forget(const std::string& container);
  // Verdicts on a running container.
  Health health(const std::string& container) const;
  // The number of probes so far, by container, probe type ("Liveness") and success.
  using Counts = std::map<std::tuple<std::string, std::string, bool>, std::uint64_t>;
  const Counts& counts() const noexcept { return counts_; }

 private:
  using Kind = ProbeType;
  struct Watched {
    ObjectPtr pod;
    std::string container;
    std::string id;
    std::string address;  // the pod's
    Health health;
    bool over = false;
    std::unique_ptr<Signal> started;
  };
  using WatchedPtr = std::shared_ptr<Watched>;

  Task<void> run(WatchedPtr watched, Kind kind);
  void evaluate(const WatchedPtr& watched, Kind kind, bool good, int count);
  // Runs the probe once. Errors use upstream's wording.
  Task<Result<void>> probe_once(WatchedPtr watched, const Value* probe);
  Task<Result<void>> probe_http(WatchedPtr watched, const Value* probe, Duration timeout);
  Task<Result<void>> probe_tcp(WatchedPtr watched, const Value* probe, Duration timeout);
  Task<Result<void>> probe_grpc(WatchedPtr watched, const Value* probe, Duration timeout);
  Task<Result<void>> probe_exec(WatchedPtr watched, const Value* probe, Duration timeout);

  Env env_;
  runtime::Runtime& runtime_;
  http::Client& http_;
  client::EventRecorder& events_;
  std::function<void()> changed_;
  std::map<std::string, WatchedPtr> watched_;
  Counts counts_;
};

}  // namespace skiff::kubelet
