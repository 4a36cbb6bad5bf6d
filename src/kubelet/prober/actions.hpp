// The network actions of probes and lifecycle hooks.
#pragma once

#include <string>

#include "pod/pod.hpp"
#include "skiff/base/task.hpp"
#include "skiff/http/client.hpp"

namespace skiff::kubelet {

// From an httpGet action; `address` is the pod's, for one that names no host.
Result<http::ClientRequest> http_request(const Value& get, const Value& container,
                                         const std::string& address);
Task<Result<void>> connect_tcp(std::string host, std::uint16_t port);
// Asks grpc.health.v1.Health/Check; success when the service (or, with "", the server) is serving.
Task<Result<void>> check_grpc_health(std::string host, std::uint16_t port, std::string service);

}  // namespace skiff::kubelet
