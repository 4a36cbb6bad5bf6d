// The client of a node's /test-pods paths (agent/test_pods.hpp). `client` outlives the tasks.
// It is a client of the API server or, without a `node`, of a kubelet.
#pragma once

#include <optional>

#include "skiff/api/client/http_client.hpp"
#include "skiff/program/agent/probes.hpp"

namespace skiff::diagnostics {

// `suffix` follows "/test-pods".
Task<Result<api::Value>> call_test_pods(client::HttpClient* client, std::optional<std::string> node,
                                        http::Method method, std::string suffix,
                                        Duration probe_timeout, std::string body = "");

// `source` is the ID of a test pod, or "host". Returns one result for each probe.
Task<Result<std::vector<agent::ProbeResult>>> probe_from(client::HttpClient* client,
                                                         std::optional<std::string> node,
                                                         std::string source,
                                                         agent::ProbeRequest request);

}  // namespace skiff::diagnostics
