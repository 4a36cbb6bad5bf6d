// Whether Ingresses, routes and Services lead to pods that accept their traffic, for `skiff why`,
// `skiff status` and the dashboard. It applies the rules of the Ingress proxy and of
// NetworkPolicies, and has each pod's node connect to it, as the proxy does. No data is sent.
#pragma once

#include <set>

#include "skiff/features/diagnostics/workloads.hpp"

namespace skiff::diagnostics {

struct TrafficReport {
  std::vector<WorkloadProblem> problems;
  // The Ingresses and routes that lead to a port that has one of those problems.
  std::vector<WorkloadProblem> affected;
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

// The same check of only what is behind Ingresses and routes. All its problems
// are theirs, and diagnose() has none of them.
Task<TrafficReport> check_entry_points(Env env, client::HttpClient* client, std::string ns,
                                       const Workloads* workloads, const api::Value* nodes,
                                       std::chrono::milliseconds probe_timeout);

// Pods that a NetworkPolicy protects, and those of their namespace that one of its rules admits.
struct PolicyLink {
  std::vector<std::string> from, to;  // UIDs
};

// `policies` and `pods` are lists. Pure.
std::vector<PolicyLink> policy_links(const api::Value& policies, const api::Value& pods);

}  // namespace skiff::diagnostics
