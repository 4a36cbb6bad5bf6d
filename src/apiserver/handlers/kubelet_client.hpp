// The API server's connection to kubelets and pods, shared by logs, exec, attach, port-forward and
// proxy.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/value.hpp"
#include "skiff/http/message.hpp"

namespace skiff::apiserver {

// Subresources that connect the client with something outside the API.
bool is_connected(std::string_view subresource);

// The container of `pod` that is meant; bad_request when there is none or it has to be said.
Result<std::string> choose_container(const api::Value& pod, std::string_view asked);

// Where others reach the node: its InternalIP, ExternalIP or Hostname, in this order; IPv6 in
// brackets. unavailable when it has none yet.
Result<std::string> node_address(const api::Value& node);
// The port of its kubelet.
std::int64_t kubelet_port(const api::Value& node);

}  // namespace skiff::apiserver
