// The probation of a new version: if it fails three times or stays unhealthy before it has run for
// an hour, the previous one returns, with the data as it is. See docs/internals/installation.md.
// Functions block, unless they return a Task.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "node_health.hpp"
#include "skiff/lib/base/cluster_version.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"

namespace skiff::install {

inline constexpr std::chrono::hours kProbationPeriod{1};
inline constexpr std::chrono::minutes kDefaultHealthTimeout{5};

// The script that the service manager runs before each start and after each stop of `program`.
inline std::string hook_of(const std::string& program) { return program + ".hook"; }
struct HookSpec {
  std::string program, data_dir;
  bool packaged = false;
  bool hardened = false;
};
Result<void> write_hook(const HookSpec& spec);

struct Baseline {
  NodeHealth health;  // of the previous version
  Duration timeout;   // for which the new version may be worse

  void json_fields(api::JsonFields& f);
};
// Call after Upgrade::prepare_probation().
Result<void> save_baseline(const std::string& data_dir, const Baseline& baseline);

struct HealthCheck {
  std::function<Task<NodeHealth>()> measure;
  std::function<void()> restart;  // makes the hook run
};
// That of the running server or agent. `options` outlives it.
HealthCheck own_health_check(Env env, const daemon::NodeOptions& options);

// Runs until the new version has passed its probation, and ends that. It also ends when
// `cluster_version` changes, because the previous release may not read what is written from then
// on. That function is null on an agent.
Task<void> watch_probation(Env env, std::string data_dir,
                           std::function<Result<ClusterVersion>()> cluster_version,
                           HealthCheck health);

// Waits until the new version has passed its first health check, or has been rolled back. Fails if
// neither happens. `timeout` is that of the baseline.
Task<Result<void>> wait_for_health_check(Env env, std::string data_dir, Duration timeout);

// What `skiff status` says after the hook has rolled back, until forget_rollback().
std::optional<cmdutil::StatusWarning> rollback_warning(const std::string& data_dir);
// The end of a sentence about that version.
std::string rollback_cause(const std::string& data_dir);
void forget_rollback(const std::string& data_dir);

}  // namespace skiff::install
