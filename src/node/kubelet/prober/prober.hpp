// Startup, liveness and readiness probes of one pod's containers. Use on the node's strand.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "skiff/api/client/reconcile.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

// Probe types and results.
enum class ProbeType : std::uint8_t { startup, liveness, readiness };

// The probe results of one running container.
struct Health {
  bool started = false;  // no startup probe, or it succeeded
  bool ready = false;    // started, and no readiness probe or its last result was success
  // The startup or liveness probe that reached its failureThreshold: the container must be killed.
  std::optional<ProbeType> failed_probe;
  bool operator==(const Health&) const = default;
};

// A running container.
struct ProbeTarget {
  api::Ptr<api::corev1::Pod> pod;
  api::corev1::Container container;  // in `pod`
  // The status that `pod` has for this instance, if any. It applies until a probe changes it, so
  // that a kubelet restart does not make running pods unready.
  api::corev1::ContainerStatus reported;
  std::string id;          // the runtime's
  std::string field_path;  // for Events
  std::string address;     // the pod's
  std::optional<WallTime> started_at;
};

class Prober {
 public:
  // `changed` is called when a Health changes. All references must outlive the group passed to
  // watch(). `directory` is the pod's.
  Prober(Env env, runtime::Runtime& runtime, http::Client& http, client::EventRecorder& events,
         std::string directory, std::function<void()> changed)
      : env_(env),
        runtime_(runtime),
        http_(http),
        events_(events),
        directory_(std::move(directory)),
        changed_(std::move(changed)) {}

  // Starts probing a container, in place of an earlier instance with its name. A no-op if called
  // again with the same ID.
  void watch(TaskGroup& group, ProbeTarget target);
  void forget(const std::string& container);
  // Ends the startup and liveness probes of the current containers, which are about to be stopped.
  void keep_only_readiness();
  // Neither started nor ready for a container that is not watched.
  Health health(const std::string& container) const;
  // The number of probes so far, by container, probe type ("Liveness") and success.
  using Counts = std::map<std::tuple<std::string, std::string, bool>, std::uint64_t>;
  const Counts& counts() const noexcept { return counts_; }

 private:
  struct Watched {
    Watched(ProbeTarget t, Executor executor)
        : target(std::move(t)), changed(std::move(executor)) {}
    ProbeTarget target;
    Health health;
    bool forgotten = false;
    bool only_readiness = false;
    Signal changed;  // health.started or forgotten became true
  };
  using WatchedPtr = std::shared_ptr<Watched>;

  Task<void> run(WatchedPtr watched, ProbeType type);
  // Called for each result at or beyond the probe's threshold.
  void update_health(Watched& watched, ProbeType type, bool succeeded);
  // Runs the probe once. Errors use upstream's wording, and may have the reason kInconclusive.
  Task<Result<void>> probe_once(const ProbeTarget* target, ProbeType type);
  Task<Result<void>> probe_http(const ProbeTarget* target, ProbeType type,
                                api::corev1::HTTPGetAction action, Duration timeout);
  Task<Result<void>> probe_exec(const ProbeTarget* target, api::corev1::ExecAction action,
                                Duration timeout);

  Env env_;
  runtime::Runtime& runtime_;
  http::Client& http_;
  client::EventRecorder& events_;
  std::string directory_;
  std::function<void()> changed_;
  std::map<std::string, WatchedPtr> watched_;
  Counts counts_;
  IsolatedCalls lookups_{env_};
};

}  // namespace skiff::kubelet
