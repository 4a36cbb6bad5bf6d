// The network actions of probes and lifecycle hooks.
#pragma once

#include <string>

#include "skiff/api/views/core.hpp"
#include "skiff/base/clock.hpp"
#include "skiff/base/task.hpp"
#include "skiff/http/client.hpp"

namespace skiff::kubelet {

// "10.0.0.1:80", "[fd00::1]:80".
std::string join_host_port(const std::string& host, std::int64_t port);

// In these two, `container` resolves a named port, and `address` is the default host.
Result<http::ClientRequest> http_request(api::corev1::HTTPGetAction action,
                                         api::corev1::Container container,
                                         const std::string& address);
// Succeeds if a connection is accepted. The views must outlive the task.
Task<Result<void>> check_tcp(Clock* clock, api::corev1::TCPSocketAction action,
                             api::corev1::Container container, std::string address,
                             Duration timeout);
// Asks grpc.health.v1.Health/Check; success when the service (or, with "", the server) is serving.
Task<Result<void>> check_grpc_health(std::string host, std::uint16_t port, std::string service);

}  // namespace skiff::kubelet
