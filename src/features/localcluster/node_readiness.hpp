// Whether a node of a local cluster is ready for pods.
#pragma once

#include "skiff/api/client/http_client.hpp"

namespace skiff::localcluster {

// Also asks the kubelet, because after a restart, a Node's stored status is Ready before its
// kubelet runs. `client` outlives the task.
Task<bool> node_responds(client::HttpClient* client, std::int64_t number);

}  // namespace skiff::localcluster
