// The ports that a node's ingress proxy serves or has failed to open. The node publishes them in an
// annotation, which is absent while there is no Ingress or Gateway. Pure.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "skiff/api/views/core.hpp"

namespace skiff::ingress {

inline constexpr const char* kPortsAnnotation = "skiff.io/ingress-ports";

struct ProxyPort {
  std::uint16_t number = 0;
  bool tls = false;
  bool for_ingresses = false;  // one of --ingress-ports
  std::string error;           // why it is not open; "" if it is
};

// The annotation's value; "" for no ports.
std::string format_proxy_ports(const std::vector<ProxyPort>& ports);
// Empty if the annotation is absent or malformed.
std::vector<ProxyPort> proxy_ports(api::corev1::Node node);

}  // namespace skiff::ingress
