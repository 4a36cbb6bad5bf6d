#include "userspace/frontends.hpp"

#include <algorithm>

namespace skiff::proxy {

void add_frontends(const ServicePort& port, const Pool& cluster, const Pool& local,
                   bool has_endpoints, Frontends& out) {
  const Target itself{port.cluster_ip, port.port};
  // A cluster IP that is its own endpoint is assigned to every node (DNS).
  const bool on_node = std::ranges::find(cluster.targets, itself) != cluster.targets.end();
  if (!on_node) out.addresses.insert(port.cluster_ip);
  const auto open = [&](std::optional<IpAddress> address, std::uint16_t number, Frontend frontend) {
    if (!has_endpoints) return;
    const FrontendKey key{port.cluster_ip.v6, address, port.protocol, number};
    out.open.try_emplace(key, std::move(frontend));
  };
  const Pool& internal = port.internal_local ? local : cluster;
  if (!on_node)
    open(port.cluster_ip, port.port,
         {internal, internal, port.affinity_seconds, {}, port.is_apiserver()});

  const Frontend external{
      cluster, port.external_local ? local : cluster, port.affinity_seconds, {}};
  for (const IpAddress& a : port.external_ips) {
    out.addresses.insert(a);
    open(a, port.port, external);
  }
  Frontend load_balancer = external;
  if (port.limits_sources) load_balancer.sources = port.source_ranges;
  for (const IpAddress& a : port.load_balancer_ips) {
    out.addresses.insert(a);
    open(a, port.port, load_balancer);
  }
  if (port.node_port == 0) return;
  if (!port.node_port_ips) return open(std::nullopt, port.node_port, external);
  for (const IpAddress& a : *port.node_port_ips) open(a, port.node_port, external);
}

void add_frontends(const HostPort& port, const Pool& pool, Frontends& out) {
  const FrontendKey key{port.target.address.v6, port.host_ip, port.protocol, port.port};
  out.open.try_emplace(key, Frontend{pool, pool, 0, {}});
}

std::optional<Target> EndpointSelector::choose(const Pool& pool, std::uint32_t affinity_seconds,
                                               const IpAddress& client) {
  if (pool.targets.empty()) return std::nullopt;
  const Target random_target = pool.targets[env_.random->below(pool.targets.size())];
  if (affinity_seconds == 0) return random_target;
  if (affinities_.size() >= prune_at_) prune();
  const TimePoint now = env_.clock->now();
  Affinity& affinity =
      affinities_.try_emplace({pool.id, client}, Affinity{random_target, now}).first->second;
  const bool stays = now < affinity.until &&
                     std::ranges::find(pool.targets, affinity.target) != pool.targets.end();
  if (!stays) affinity.target = random_target;
  affinity.until = now + std::chrono::seconds(affinity_seconds);
  return affinity.target;
}

// Removes expired entries. Runs again when the table has doubled.
void EndpointSelector::prune() {
  const TimePoint now = env_.clock->now();
  std::erase_if(affinities_, [&](const auto& entry) { return entry.second.until <= now; });
  prune_at_ = std::max<std::size_t>(1024, affinities_.size() * 2);
}

}  // namespace skiff::proxy
