#include "egress/cluster_egress.hpp"

#include "skiff/features/localcluster/kind_registry.hpp"

namespace skiff::localcluster {

ClusterEgress::ClusterEgress(Env env, InitClient& init_client, const PortForwarder& forwarder,
                             const LocalClusterSettings& settings, UniqueFd reservation)
    : peers_(env, init_client, std::move(reservation), static_cast<uid_t>(settings.user)),
      tasks_(env.executor) {
  for (const EgressSockets& sockets : init_client.egress_sockets()) {
    EgressProxy& proxy = streams_.emplace_back(env, sockets, peers_, forwarder,
                                               static_cast<std::uint16_t>(settings.registry_port));
    proxy.alias_registry(settings.original_registry_ports);
    proxy.alias_kind_registry(kind_registry_host_port(settings));
    proxy.start();
    datagrams_.emplace_back(env, sockets, peers_).start();
  }
  update(settings);
  peers_.start(tasks_);
}

void ClusterEgress::update(const LocalClusterSettings& settings) {
  peers_.join(settings.network);
  for (EgressProxy& proxy : streams_) proxy.allow_host_ports(settings.allow_host_ports);
}

Task<void> ClusterEgress::stop() {
  co_await tasks_.cancel_and_join();
  for (EgressProxy& proxy : streams_) co_await proxy.stop();
  for (DatagramEgress& relay : datagrams_) co_await relay.stop();
}

}  // namespace skiff::localcluster
