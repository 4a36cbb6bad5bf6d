// An agent behaves as the Kubernetes release of its cluster, and reports that as its kubelet's
// version: a kubelet must not be newer than the API server.
#pragma once

#include "skiff/api/client/http_client.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::agent {

// Asks the API server for its version every minute, and emulates the nearest supported release.
// Runs until it is cancelled; `client` outlives it.
Task<void> follow_cluster_release(Env env, client::HttpClient* client);

}  // namespace skiff::agent
