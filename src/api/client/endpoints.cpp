// Resolves a Service's backends from its EndpointSlices.
#include "skiff/api/client/endpoints.hpp"

namespace skiff::client {

std::optional<std::string> port_name(api::corev1::Service service, std::int64_t number) {
  for (const auto port : service.spec().ports()) {
    if (port.port() == number) return port.name();
  }
  return std::nullopt;
}

std::string host_and_port(const std::string& address, std::int64_t port) {
  const bool v6 = address.find(':') != std::string::npos;
  return (v6 ? "[" + address + "]" : address) + ":" + std::to_string(port);
}

void append_ready(api::discoveryv1::EndpointSlice slice, const std::string& name,
                  std::vector<std::string>& out) {
  for (const auto port : slice.ports()) {
    if (port.name() != name || !port.has_port()) continue;
    for (const auto endpoint : slice.endpoints()) {
      if (endpoint.conditions().has_ready() && !endpoint.conditions().ready()) continue;
      for (const std::string& address : endpoint.addresses()) {
        out.push_back(host_and_port(address, port.port()));
      }
    }
  }
}

}  // namespace skiff::client
