// Port forwarding as in `skiff kubectl port-forward`, for callers that listen themselves.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <cstdint>
#include <string>

#include "skiff/api/client/http_client.hpp"

namespace skiff::kubectl {

struct ForwardTarget {
  std::string ns;
  std::string name;
  bool service = false;  // of a pod otherwise; each connection goes to one of its ready pods
  std::uint16_t port = 0;
  auto operator<=>(const ForwardTarget&) const = default;
};

// Fails if there is no pod to connect to, or if `access` lacks the permission.
Task<Result<void>> check_forward(Env env, client::ClusterAccess access, ForwardTarget target);

// Copies between `socket` and the target until the target closes its end, or ten seconds after the
// client has.
Task<Result<void>> forward_connection(Env env, client::ClusterAccess access, ForwardTarget target,
                                      asio::ip::tcp::socket socket);

}  // namespace skiff::kubectl
