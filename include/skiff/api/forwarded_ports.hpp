// How a local cluster tells controllers and clients where its ports are on the host.
#pragma once

namespace skiff::api {

// A label of its nodes: the host's IPv4 address from which their ports are forwarded.
inline constexpr const char* kForwardedFrom = "skiff.io/forwarded-from";

// An annotation of its first node: a JSON object with the host port of each port that has another
// number there, and of the Ingress ports, such as {"TCP/81":9081,"http":9080,"https":9443}.
inline constexpr const char* kForwardedPorts = "skiff.io/forwarded-ports";

}  // namespace skiff::api
