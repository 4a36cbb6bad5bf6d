// Resolves a Service's backends from its EndpointSlices.
#include "skiff/api/client/endpoints.hpp"
#include "skiff/lib/base/ip_address.hpp"

namespace skiff::client {

std::optional<std::string> port_name(api::corev1::Service service, std::int64_t number) {
  for (const auto port : service.spec().ports()) {
    if (port.port() == number) return port.name();
  }
  return std::nullopt;
}

void append_ready(api::discoveryv1::EndpointSlice slice, const std::string& name,
                  std::vector<std::string>& out) {
  for (const auto port : slice.ports()) {
    if (port.name() != name || !port.has_port()) continue;
    for (const auto endpoint : slice.endpoints()) {
      if (endpoint.conditions().has_ready() && !endpoint.conditions().ready()) continue;
      for (const auto& address : endpoint.addresses()) {
        out.push_back(join_host_port(address, port.port()));
      }
    }
  }
}

}  // namespace skiff::client
