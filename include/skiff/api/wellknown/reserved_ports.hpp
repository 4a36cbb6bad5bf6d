// The ports on a node's addresses that skiff itself uses. No pod or Service gets them there
// (docs/internals/node.md).
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::wellknown {

// Each owner has a Node annotation with this prefix and a value such as "TCP/80,TCP/443".
inline constexpr std::string_view kReservedPortsPrefix = "reserved-ports.skiff.io/";
// The owner of the ports of the LoadBalancer Services that have an address on the node.
inline constexpr std::string_view kLoadBalancers = "load-balancers";

inline std::string reserved_ports_annotation(std::string_view owner) {
  return std::string(kReservedPortsPrefix).append(owner);
}

// "TCP/80".
inline std::string port_name(std::string_view protocol, std::int64_t number) {
  return fmt::format("{}/{}", protocol.empty() ? "TCP" : protocol, number);
}

struct ReservedPort {
  std::string protocol;
  std::uint16_t number = 0;
  std::string owner;  // such as "ingress"
  bool operator==(const ReservedPort&) const = default;
};

// Skips malformed entries.
std::vector<ReservedPort> reserved_ports(const api::Value& node);

}  // namespace skiff::wellknown
