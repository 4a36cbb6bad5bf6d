#include "userspace/frontends.hpp"

#include <algorithm>

namespace skiff::proxy {

void add_frontends(const ServicePort& port, const Pool& cluster, const Pool& local, bool any,
                   Frontends& out) {
  const Target itself{port.cluster_ip, port.port};
  // A cluster IP that is its own endpoint is held by the nodes themselves (DNS).
  const bool held =
      std::find(cluster.targets.begin(), cluster.targets.end(), itself) != cluster.targets.end();
  if (!held) out.addresses.insert(port.cluster_ip);
  const auto open = [&](std::optional<IpAddress> address, std::uint16_t number, Frontend frontend) {
    if (!any) return;
    const FrontendKey key{port.cluster_ip.v6, address, port.protocol, number};
    out.open.try_emplace(key, std::move(frontend));
  };
  const Pool& within = port.internal_local ? local : cluster;
  if (!held)
    open(port.cluster_ip, port.port,
         {within, within, port.affinity_seconds, {}, port.is_apiserver()});

  const Frontend external{
      cluster, port.external_local ? local : cluster, port.affinity_seconds, {}};
  for (const IpAddress& a : port.external_ips) {
    out.addresses.insert(a);
    open(a, port.port, external);
  }
  Frontend balanced = external;
  if (port.limits_sources) balanced.sources = port.source_ranges;
  for (const IpAddress& a : port.load_balancer_ips) {
    out.addresses.insert(a);
    open(a, port.port, balanced);
  }
  if (port.node_port != 0) open(std::nullopt, port.node_port, external);
}

void add_frontends(const HostPort& port, const Pool& pool, Frontends& out) {
  const FrontendKey key{port.target.address.v6, port.host_ip, port.protocol, port.port};
  out.open.try_emplace(key, Frontend{pool, pool, 0, {}});
}

}  // namespace skiff::proxy
