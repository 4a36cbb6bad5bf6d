#include "registry_options.hpp"

#include "skiff/program/daemon/access_options.hpp"

namespace skiff::server {

Result<registry::Options> registry_options_of(const daemon::ServerOptions& options) {
  registry::Options o;
  o.service_cidr = options.service_cidr;
  const std::size_t dash = options.node_ports.find('-');
  o.node_port_min = std::atoi(options.node_ports.c_str());
  o.node_port_max =
      dash == std::string::npos ? 0 : std::atoi(options.node_ports.c_str() + dash + 1);
  if (o.node_port_min < 1 || o.node_port_max > 65535 || o.node_port_max < o.node_port_min) {
    return Error{Code::bad_request, "--service-node-port-range " + options.node_ports +
                                        ": expected MIN-MAX, such as 30000-32767"};
  }
  // With high availability, the leader lists the reachable servers.
  o.advertise_address = options.advertised_ip();
  o.advertise_port = static_cast<int>(options.https_port);
  if (options.disabled("metrics-server")) o.disabled_groups.insert("metrics.k8s.io");
  SKIFF_TRY(o.admission, daemon::admission_settings(*options.access));
  for (const auto& feature : options.features) feature->extend_registry(o.extensions);
  return o;
}

}  // namespace skiff::server
