// Checks for commands that wait for a node. They need both, because after a restart a Node's stored
// status is Ready before its kubelet runs. Errors are worded to follow the node's name.
#pragma once

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/views/core.hpp"

namespace skiff::cmdutil {

Result<void> check_ready_condition(api::corev1::Node node);

// Whether the API server reaches the kubelet. `admin` outlives the task.
Task<Result<void>> check_kubelet_answers(client::HttpClient* admin, std::string node);

}  // namespace skiff::cmdutil
