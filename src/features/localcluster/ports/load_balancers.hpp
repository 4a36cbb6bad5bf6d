// The load balancer controller of a local cluster, in place of the server's. It gives each Service
// of type LoadBalancer without a class an address of its own (cluster_network.hpp).
//
// Each node's service proxy serves these addresses, so the namespace init only routes them to a
// node. If the host has no route to them, the status has the loopback form of those of IPv4,
// and the supervisor listens there.
#pragma once

#include <map>

#include "network/cluster_network.hpp"
#include "ports/port_forwarding.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/editors/core.hpp"

namespace skiff::localcluster {

class LoadBalancers {
 public:
  // The references outlive this.
  LoadBalancers(Env env, client::Client& client, InitClient& init_client, PortForwarder& forwarder,
                const LocalClusterSettings& settings, HostAccess access);
  // `group` must end before *this.
  void start(TaskGroup& group);

 private:
  using ServicePtr = api::Ptr<api::corev1::Service>;
  struct HostPort {
    std::uint16_t number = 0;  // 0: none is free
    std::unique_ptr<PortForwarder::Relay> relay;
  };
  struct Balancer {
    int number = 0;   // of its address; 0: it has none
    int machine = 0;  // to which the address is routed; 0: not yet
    std::map<ClusterPort, HostPort> ports;
    std::int64_t events = 0;  // a bit for each Notice that holds and was reported
  };
  enum class Notice : std::uint8_t { no_address, ignored_address, moved_ports };

  Task<void> run(TaskGroup* group);
  Task<Result<void>> sync(TaskGroup* group);
  void assign_addresses(const std::vector<ServicePtr>& services);
  Result<void> route(api::corev1::Service service, Balancer& balancer);
  void open_ports(api::corev1::Service service, Balancer& balancer);
  void report(api::corev1::Service service, Balancer& balancer);
  IpAddress published_address(const Balancer& balancer, bool v6 = false) const;
  api::Document<api::corev1::LoadBalancerStatus> status_of(api::corev1::Service service,
                                                           const Balancer& balancer) const;
  Task<Result<void>> write_status(ServicePtr service);
  void mark_stale();

  Env env_;
  client::Client& client_;
  InitClient& init_client_;
  PortForwarder& forwarder_;
  const LocalClusterSettings& settings_;
  HostAccess access_;
  client::Informer services_;
  client::Informer slices_;  // started for the first Service with externalTrafficPolicy Local
  client::EventRecorder events_;
  std::map<std::string, Balancer> balancers_;  // by the Service's UID
  int latest_number_ = 0;
  bool stale_ = true;
  Signal changed_;
};

}  // namespace skiff::localcluster
