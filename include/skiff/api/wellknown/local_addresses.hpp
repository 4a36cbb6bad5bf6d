// The addresses of local clusters (docs/decisions/0110-local-cluster-addresses.md). Pure.
//
// Each cluster has a /23 in 10.41.0.0/16. Without root, the host cannot have a route to it, so the
// API shows 127.41.X.Y, on which any user can listen, in place of 10.41.X.Y.
#pragma once

#include <cstdint>

#include "skiff/lib/base/ip_address.hpp"

namespace skiff::wellknown {

inline constexpr const char* kLocalNetworks = "10.41.0.0/16";
inline constexpr std::uint8_t kLocalNetworkLength = 23;

// A label of a local cluster's nodes: the loopback form of the first node's address, or "" if the
// host has a route to the nodes.
inline constexpr const char* kLoopbackAddress = "skiff.io/loopback-address";

// An annotation of those nodes: the TCP ports that the Ingress proxy has open, such as "80,443".
// They are not reserved, because the proxy leaves them to pods and Services.
inline constexpr const char* kOpenProxyPorts = "skiff.io/open-ingress-ports";

inline bool is_loopback_form(const IpAddress& a) noexcept {
  return !a.v6 && a.bytes[0] == 127 && a.bytes[1] == 41;
}

inline IpAddress loopback_form(IpAddress routed) noexcept {
  routed.bytes[0] = 127;
  return routed;
}

// Returns any other address unchanged.
inline IpAddress routed_form(IpAddress a) noexcept {
  if (is_loopback_form(a)) a.bytes[0] = 10;
  return a;
}

}  // namespace skiff::wellknown
