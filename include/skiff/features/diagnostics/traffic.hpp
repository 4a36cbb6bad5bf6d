// Whether Ingresses, routes and Services lead to pods that accept their traffic, for `skiff why`
// and the dashboard. It applies the rules of the Ingress proxy and of NetworkPolicies, and has each
// pod's node connect to it, as the proxy does. No data is sent.
#pragma once

#include <set>

#include "skiff/features/diagnostics/workloads.hpp"

namespace skiff::diagnostics {

struct TrafficReport {
  std::vector<WorkloadProblem> problems;
  std::set<std::string> untested;  // each completes "Not tested: "
};

// Whose pods are connected to. A database may count empty connections as failed logins, so callers
// that repeat the check, or that were not asked about a Service, leave those out.
enum class ConnectTo : std::uint8_t { proxy_backends, all_services };

// `workloads` are those of namespace `ns` ("" for all), and `nodes` is a list or null. What
// `client` may not do is reported as untested. The arguments outlive the task.
Task<TrafficReport> check_traffic(Env env, client::HttpClient* client, std::string ns,
                                  const Workloads* workloads, const api::Value* nodes,
                                  ConnectTo connect_to);

}  // namespace skiff::diagnostics
