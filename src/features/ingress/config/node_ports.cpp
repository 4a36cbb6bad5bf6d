// The annotation has a line for each port: "80 http ingresses", "8443 https gateways ERROR".
#include "skiff/ingress/node_ports.hpp"

#include <fmt/format.h>

#include "skiff/base/text.hpp"

namespace skiff::ingress {

std::string format_node_ports(const std::vector<NodePort>& ports) {
  std::vector<std::string> lines;
  for (const NodePort& port : ports) {
    lines.emplace_back(
        trim(fmt::format("{} {} {} {}", port.number, port.tls ? "https" : "http",
                         port.for_ingresses ? "ingresses" : "gateways", port.error)));
  }
  return join(lines, "\n");
}

std::vector<NodePort> node_ports(api::corev1::Node node) {
  std::vector<NodePort> ports;
  for (std::string_view line : split_nonempty(node.annotations()[kPortsAnnotation], "\n")) {
    NodePort& port = ports.emplace_back();
    port.number = parse_integer<std::uint16_t>(next_token(line, ' ')).value_or(0);
    if (port.number == 0) return {};
    port.tls = next_token(line, ' ') == "https";
    port.for_ingresses = next_token(line, ' ') == "ingresses";
    port.error = line;
  }
  return ports;
}

}  // namespace skiff::ingress
