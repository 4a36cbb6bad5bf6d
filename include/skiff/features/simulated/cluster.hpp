// An embeddable control plane for tests and programs: API, controllers, scheduler and simulated
// nodes, in memory on one event loop. It starts in milliseconds and uses no port or disk.
//
// Time is virtual by default: it advances only in calls that wait, such as run_for(), as fast as
// the work allows, and runs with the same seed are identical. Use a Cluster from one thread only.
//
// docs/guides/embedding.md has an example.
//
// Custom controllers use client() and their own informers, and are spawned in tasks(). Scheduler
// plugins go into ClusterOptions::scheduler.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/client/client.hpp"
#include "skiff/controlplane/controllers/controllers.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "skiff/features/simulated/nodes.hpp"

namespace skiff::simulated {

struct ClusterOptions {
  std::int64_t nodes = 1;             // named sim-0, sim-1, ...
  std::vector<simulated::Rule> pods;  // simulated pod behavior; see simulated/nodes.hpp
  scheduler::Options scheduler;       // configuration, and plugins by name
  controllers::Options controllers;   // enabled controllers and their settings
  std::uint64_t seed = 1;
  bool real_time = false;
  // Wraps a component's API client, for fault injection. `component` is "scheduler", a controller's
  // ServiceAccount ("deployment-controller"), or "" for the client that they share for reads.
  std::function<std::unique_ptr<client::Client>(client::Client& api, const std::string& component)>
      wrap_client;
};

class Cluster {
 public:
  // Returns once the bootstrap objects exist. Nodes and controllers have been started.
  explicit Cluster(ClusterOptions options = {});
  ~Cluster();
  Cluster(const Cluster&) = delete;
  Cluster& operator=(const Cluster&) = delete;

  const Env& env() const noexcept;
  // Returns a client with full permissions.
  client::Client& client() noexcept;
  // Tasks spawned in this group are stopped before the API is.
  TaskGroup& tasks() noexcept;

  // Advances time by `duration`, running everything that becomes due.
  void run_for(Duration duration);
  // Runs until `done`, checked after each event, is true. Returns false if `limit` elapses first.
  bool run_until(const std::function<bool()>& done, Duration limit);
  // Runs `task` to completion and returns its result. Time advances while it waits.
  template <class T>
  T run(Task<T> task) {
    std::optional<T> out;
    run_to_completion(store_result(std::move(task), &out));
    return std::move(*out);
  }
  void run(Task<void> task) { run_to_completion(std::move(task)); }

  // Applies every document of a YAML stream, as `kubectl apply --server-side` does. Waits until
  // CRDs in the stream are served. Stops at the first error, which names the object.
  Result<void> apply(std::string_view yaml);
  // Simulates a crash: stops the controllers and the scheduler abruptly and starts new instances.
  void restart_controllers();

 private:
  template <class T>
  static Task<void> store_result(Task<T> task, std::optional<T>* out) {
    out->emplace(co_await std::move(task));
  }
  void run_to_completion(Task<void> task);
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::simulated
