// The network actions of probes and lifecycle hooks.
#pragma once

#include <string>

#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/lib/http/client.hpp"

namespace skiff::kubelet {

// The reason of errors that say nothing about the container's health, such as an unknown port name.
inline constexpr ErrorReason kInconclusive{"Inconclusive"};
Error inconclusive(std::string message);

// The most that is kept of a response body or of a command's output.
inline constexpr std::size_t kMaxProbeOutput = 10 << 10;

// For the client that http_get() takes.
http::ClientOptions probe_client_options();
// `container` resolves a named port, and `address` is the default host. `agent` is the product in
// the default User-Agent.
Result<http::ClientRequest> http_request(api::corev1::HTTPGetAction action,
                                         api::corev1::Container container,
                                         const std::string& address, std::string_view agent);
// Follows redirects on the same host, and returns the last response once its header has arrived.
// Has no timeout.
Task<Result<std::unique_ptr<http::ResponseStream>>> http_get(http::Client* client,
                                                             http::ClientRequest request);
// Reads until the end of the body or kMaxProbeOutput. Has no timeout.
Task<Result<std::string>> read_body_start(http::ResponseStream* response);
// Succeeds if a connection is accepted. The views must outlive the task.
Task<Result<void>> check_tcp(Clock* clock, IsolatedCalls* lookups,
                             api::corev1::TCPSocketAction action, api::corev1::Container container,
                             std::string address, Duration timeout);
// Asks grpc.health.v1.Health/Check; success when the service (or, with "", the server) is serving.
Task<Result<void>> check_grpc_health(std::string host, std::uint16_t port, std::string service);

}  // namespace skiff::kubelet
