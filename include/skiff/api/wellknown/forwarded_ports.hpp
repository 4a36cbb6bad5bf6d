// How a local cluster tells controllers and clients where its ports are on the host.
#pragma once

namespace skiff::wellknown {

// A label of its nodes: the cluster's name.
inline constexpr const char* kLocalCluster = "skiff.io/local-cluster";
// Label of those nodes: "true" if the cluster runs without root.
inline constexpr const char* kRootless = "skiff.io/rootless";

// A label of its nodes: the host's IPv4 address from which their ports are forwarded.
inline constexpr const char* kForwardedFrom = "skiff.io/forwarded-from";

// An annotation of its first node: a JSON object with the host port of each port that has another
// number there, and of the Ingress ports, such as {"TCP/81":9081,"http":9080,"https":9443}.
inline constexpr const char* kForwardedPorts = "skiff.io/forwarded-ports";

// Another annotation of that node: a JSON object with the target of each port that has another
// number on the host, such as {"TCP/81":"default/web:81"}.
inline constexpr const char* kForwardedTargets = "skiff.io/forwarded-targets";

}  // namespace skiff::wellknown
