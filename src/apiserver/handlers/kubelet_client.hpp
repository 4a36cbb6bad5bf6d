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

// Selects a container of `pod`. Fails with bad_request if it does not exist or the choice is
// ambiguous.
Result<std::string> choose_container(const api::Value& pod, std::string_view requested);

// Returns the node's InternalIP, ExternalIP or Hostname, in this order; IPv6 in brackets.
// unavailable when it has none yet.
Result<std::string> node_address(const api::Value& node);
// The port of its kubelet.
std::int64_t kubelet_port(const api::Value& node);

}  // namespace skiff::apiserver
