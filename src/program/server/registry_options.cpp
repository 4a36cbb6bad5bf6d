#include "registry_options.hpp"

namespace skiff::server {

registry::Options registry_options_of(const daemon::NodeOptions& options) {
  registry::Options o;
  o.service_cidr = options.cluster.service_cidr.to_string();
  o.node_port_min = options.cluster.node_ports.min;
  o.node_port_max = options.cluster.node_ports.max;
  // With high availability, the leader lists the reachable servers.
  if (const auto address = options.advertised_ip()) o.advertise_address = address->to_string();
  o.advertise_port = options.https_port;
  if (options.disabled("metrics-server")) o.disabled_groups.insert("metrics.k8s.io");
  for (const auto& feature : options.features) feature->extend_registry(o.extensions);
  return o;
}

}  // namespace skiff::server
