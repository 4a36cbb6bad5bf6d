// The annotation has a line for each port: "80 http ingresses", "8443 https gateways ERROR".
#include "skiff/features/ingress/proxy_ports.hpp"

#include <fmt/format.h>

#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {

std::string format_proxy_ports(const std::vector<ProxyPort>& ports) {
  std::vector<std::string> lines;
  for (const ProxyPort& port : ports) {
    lines.emplace_back(
        trim(fmt::format("{} {} {} {}", port.number, port.tls ? "https" : "http",
                         port.for_ingresses ? "ingresses" : "gateways", port.error)));
  }
  return join(lines, "\n");
}

std::vector<ProxyPort> proxy_ports(api::corev1::Node node) {
  std::vector<ProxyPort> ports;
  for (std::string_view line : split_nonempty(node.annotations()[kPortsAnnotation], "\n")) {
    ProxyPort& port = ports.emplace_back();
    port.number = parse_integer<std::uint16_t>(next_token(line, ' ')).value_or(0);
    if (port.number == 0) return {};
    port.tls = next_token(line, ' ') == "https";
    port.for_ingresses = next_token(line, ' ') == "ingresses";
    port.error = line;
  }
  return ports;
}

}  // namespace skiff::ingress
