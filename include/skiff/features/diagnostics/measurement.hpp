// Measures a cluster's nodes with test pods, for `skiff status` and `skiff check network`.
// See docs/internals/node.md.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"

namespace skiff::diagnostics {

inline constexpr const char* kContainersCheck = "containers";

struct Measurement {
  enum class Outcome : std::uint8_t {
    passed,
    failed,
    unknown,  // it should work, but could not be tested
    skipped,  // the cluster is not set up for it to work
  };
  Outcome outcome = Outcome::unknown;
  std::string what;         // one line
  std::string advice = "";  // if it failed
  // A stable name, such as "dns", if the outcome depends on nothing but the node; otherwise "".
  std::string node_check = "";
};

// Tests the nodes in the list response `nodes` that are ready and not simulated. `server` is the
// response of /skiff/v1/status, or empty. A probe fails after `timeout`.
Task<std::vector<Measurement>> measure_nodes(Env env, client::HttpClient* client,
                                             const cmdutil::ClusterStatus* server,
                                             const api::Value* nodes,
                                             std::chrono::milliseconds timeout);

// Tests one node through `kubelet`, a client of its kubelet, which an agent's credentials allow.
Task<std::vector<Measurement>> measure_own_node(Env env, client::HttpClient* client,
                                                client::HttpClient* kubelet,
                                                api::corev1::Node node);

}  // namespace skiff::diagnostics
