// Finds broken workloads, with the cause and the next command. `skiff status` and the dashboard
// both show this diagnosis.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "skiff/api/client/http_client.hpp"
#include "skiff/features/diagnostics/crash_log.hpp"

namespace skiff::diagnostics {

struct WorkloadProblem {
  std::string group;     // of the object to look at
  std::string resource;  // "pods"
  std::string ns;
  std::string name;
  std::string reason;                  // one word, such as CrashLoopBackOff
  std::string what;                    // a sentence that names the object and the cause
  std::string advice;                  // a command
  std::optional<CrashLog> crash = {};  // of a container that has exited
};

// List responses. A null one could not be read.
struct Workloads {
  api::Value pods;
  api::Value events;  // warnings only
  api::Value replica_sets;
  api::Value stateful_sets;
  api::Value daemon_sets;
  api::Value jobs;
  api::Value claims;
  api::Value services;
  api::Value ingresses;
  WallTime now{};
  std::vector<std::string> unreadable;            // one message for each list that is null
  std::map<std::string, std::string> pulls = {};  // the progress of long ones, by pod UID
  api::Value endpoint_slices = {};                // read only if there are Ingresses or routes
  api::Value gateways = {};
  api::Value routes = {};  // of the Gateway API, of all kinds
  // Those of these last resources that the user may not list. The role "view" lacks most of them.
  std::vector<std::string> forbidden = {};
};

// Lists the workloads of namespace `ns` ("" for all) at `revision` (0 for the latest). Fails only
// if the pods cannot be listed.
Task<Result<Workloads>> read_workloads(Env env, client::HttpClient* client, std::string ns,
                                       std::int64_t revision);

// A Job retries its failed pods, and reports when it gives up.
enum class FailedJobPods : std::uint8_t { skip, report };

// Pods of one controller with the same problem are reported once. `nodes` is a list or null.
// Pure.
std::vector<WorkloadProblem> diagnose(const Workloads& workloads, const api::Value& nodes,
                                      FailedJobPods job_pods = FailedJobPods::skip);

}  // namespace skiff::diagnostics
