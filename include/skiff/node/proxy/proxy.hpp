// The service proxy (upstream: kube-proxy): Services and EndpointSlices become nftables maps.
//
// One table in each family ("skiff-proxy"). A map per kind of frontend (address, node port) leads
// from protocol and port to a pool of endpoints and its size. One chain per size, shared by all
// services, picks a random index and finds address and port in the endpoints map. Adding, removing
// or changing a service therefore only updates map elements, and a change costs the same whatever
// the number of services, on the wire and in the kernel. All changes of one event loop iteration
// are one transaction.
//
// Semantics per Kubernetes v1.36 services: ClusterIP, NodePort, external IPs, load-balancer
// addresses with source ranges, session affinity ClientIP, internal and external traffic policy
// Local, topology hints (KEP-2433, KEP-3015), terminating endpoints (KEP-1669), TCP, UDP and SCTP.
// Connections to a service without endpoints are refused; with none on this node under policy
// Local, dropped. Upstream's nftables mode is KEP-3866.
//
// At start the table is rebuilt whole in one transaction that replaces the table of an earlier run:
// traffic sees either the old or the new rules. The table stays when skiff stops. A rejected
// transaction is followed by a rebuild, with back-off, and so is a change by another program.
//
// If nftables is unavailable or not permitted, a userspace proxy forwards connections to the same
// endpoints (Options::userspace; src/node/proxy/userspace/userspace_proxy.hpp lists the
// differences).
//
// Use only on the node's strand; netlink runs in env.blocking.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "skiff/api/client/informer.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::proxy {

inline constexpr std::uint16_t kHealthPort = 10256;

struct Options {
  std::string node_name;
  std::string zone;  // initial value, until read from the Node (topology.kubernetes.io/zone)
  // Traffic to cluster IPs from outside these CIDRs is masqueraded. Also determines the IP
  // families. Empty: IPv4 only, without masquerading.
  netlink::Ranges cluster_cidr;
  std::string table = "skiff-proxy";
  // Node ports are served only on the host's addresses in these ranges. Empty: on all.
  // That includes 127.0.0.1 (not ::1, which the kernel never routes out), for which the proxy sets
  // route_localnet, and drops packets for 127.0.0.0/8 from other links.
  std::vector<netlink::Prefix> node_port_ranges;
  // As in kube-proxy: the host's conntrack table is enlarged to the greater of `conntrack_min` and
  // `conntrack_max_per_core` entries for each core, unless the latter is 0.
  std::int64_t conntrack_max_per_core = 0, conntrack_min = 0;
  bool userspace = false;  // proxy without nftables; deletes an earlier run's table
  // Where /healthz and /livez are served, as by kube-proxy on port 10256. Port 0: nowhere.
  std::string health_address = "0.0.0.0";
  std::uint16_t health_port = 0;
};

struct Statistics {
  std::uint64_t rebuilds = 0;
  std::size_t last_bytes = 0;  // of the last transaction's datagram
  std::size_t service_ports = 0;
};

class Proxy {
 public:
  // Gets informers, so construct before the factory's start().
  Proxy(Env env, client::InformerFactory& informers, Options options);
  ~Proxy();

  // Spawns the sync task; it ends when the group is cancelled. *this outlives the group.
  void start(TaskGroup& group);
  // Sends the connections for those endpoints of the Service default/kubernetes that are keys of
  // `aliases` to other addresses of the same servers.
  void set_apiserver_aliases(std::map<netlink::IpAddress, netlink::IpAddress> aliases);
  // Serves a Service that is not in the API, on this node only. A null `service` removes it.
  void set_local_service(const std::string& name, api::Value service,
                         std::vector<api::Value> slices);
  bool is_idle() const noexcept;
  // Returns once every change seen so far is in the kernel (or was refused).
  Task<void> wait_idle();

  const Statistics& statistics() const noexcept;
  // Returns the last transaction's error, or "" if it succeeded.
  const std::string& failure() const noexcept;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

// Checks that the kernel supports the nftables mode; otherwise use Options::userspace. The error
// gives the cause and a remedy.
Result<void> check();

}  // namespace skiff::proxy
