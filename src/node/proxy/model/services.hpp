// The service proxy's compact model of Services and EndpointSlices, and endpoint selection for a
// Service port. Pure functions.
#pragma once

#include <boost/asio/ip/udp.hpp>
#include <compare>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "skiff/api/views/discovery.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::proxy {

namespace corev1 = api::corev1;
namespace discoveryv1 = api::discoveryv1;
using netlink::IpAddress;
using netlink::Prefix;

enum class Protocol : std::uint8_t { tcp = 6, udp = 17, sctp = 132 };
std::optional<Protocol> protocol_of(corev1::Protocol protocol);  // unset is TCP
std::string_view name_of(Protocol p);

// On loopback addresses, this port is left to the host, whose name resolution may depend on it.
inline constexpr std::uint16_t kStubResolverPort = 53;

inline bool is_valid_port(std::int64_t port) { return port > 0 && port < 65'536; }

// One port of a service that has a cluster IP.
struct ServicePort {
  std::string ns, service;
  std::string port_name;
  Protocol protocol = Protocol::tcp;
  std::uint16_t port = 0;
  std::uint16_t node_port = 0;                          // 0: none
  std::optional<std::vector<IpAddress>> node_port_ips;  // unset: every address of the host
  IpAddress cluster_ip;
  std::vector<IpAddress> external_ips;
  std::vector<IpAddress> load_balancer_ips;
  bool has_balancer_class = false;
  bool limits_sources = false;  // load balancer addresses are restricted to `source_ranges`
  std::vector<Prefix> source_ranges;
  bool internal_local = false;
  bool external_local = false;
  std::uint32_t affinity_seconds = 0;  // 0: no affinity
  std::uint16_t health_port = 0;       // healthCheckNodePort; 0: none

  bool externally_accessible() const {
    return node_port != 0 || !external_ips.empty() || !load_balancer_ips.empty();
  }
  bool is_apiserver() const {
    return ns == "default" && service == "kubernetes" && protocol == Protocol::tcp && port == 443;
  }
  bool uses_cluster() const { return !internal_local || externally_accessible(); }
  bool uses_local() const { return internal_local || (external_local && externally_accessible()); }
  // "web/frontend/tcp/80": unique in the cluster, and a valid nftables name.
  std::string id() const;
};

struct Target {
  IpAddress address;
  std::uint16_t port = 0;
  auto operator<=>(const Target&) const = default;
};

// The endpoints over which traffic is balanced.
struct Pool {
  std::uint32_t id = 0;  // unique in its IP family
  std::vector<Target> targets;
  bool operator==(const Pool&) const = default;
};

struct Endpoint {
  Target target;
  bool ready = false;
  bool serving = false;
  bool terminating = false;
  bool local = false;  // on this node
  std::vector<std::string> zone_hints, node_hints;
};

// The ports of a Service in one family; empty for headless services, ExternalName, and services
// that name another proxy (label service.kubernetes.io/service-proxy-name).
std::vector<ServicePort> service_ports(corev1::Service service, bool v6 = false);

// The name and zone of this node.
struct NodeTopology {
  std::string node, zone;
};

struct SlicePort {
  discoveryv1::EndpointSlice slice;
  discoveryv1::EndpointPort port;
};
// The ports of a Service's EndpointSlices by name. The slices must outlive it.
using SlicePorts = std::multimap<std::string_view, SlicePort>;
SlicePorts index_ports(const std::vector<discoveryv1::EndpointSlice>& slices);

// The slices that have endpoints for a Service port, each with its number for that port.
using PortSources = std::vector<std::pair<discoveryv1::EndpointSlice, std::uint16_t>>;
PortSources sources_of(const ServicePort& port, const SlicePorts& slices);

// The endpoints of one service port in these slices, without duplicates, in order of address.
std::vector<Endpoint> endpoints_of(const ServicePort& port, const SlicePorts& slices,
                                   const NodeTopology& topology);

// The endpoints of a Service port under its traffic policies.
struct Backends {
  std::vector<Target> cluster;  // policy Cluster
  std::vector<Target> local;    // policy Local
  bool has_endpoints = false;   // on any node
};
// Ready endpoints; where there is none, those that serve while terminating (KEP-1669); narrowed by
// hints when every ready endpoint has them (KEP-2433, KEP-3015).
Backends categorize_endpoints(const std::vector<Endpoint>& endpoints, const NodeTopology& topology);

// The pools of those ports of a Service that have the same endpoints, so that their size is not
// multiplied by the number of ports. A pool that the traffic policies do not need is empty.
struct SharedPools {
  Pool cluster, local;
  bool has_endpoints = false;                // on any node
  std::set<IpAddress> on_this_node;          // all local endpoints, also the unready ones
  std::set<std::uint16_t> cluster_ip_ports;  // of the targets in `cluster` at the cluster IP itself
};

// hostPort mappings from this node to its pods, with hostIP and protocol.
struct HostPort {
  std::optional<IpAddress> host_ip;  // empty: every address of the node
  std::uint16_t port = 0;
  Protocol protocol = Protocol::tcp;
  Target target;

  bool operator==(const HostPort&) const = default;
};

// Returns the pod's mappings in one IP family. Empty if it has no address of that family, has
// terminated, or uses the host network.
std::vector<HostPort> host_ports(corev1::Pod pod, bool v6 = false);

// Conversions between Target and socket addresses.
using SocketAddress = asio::ip::udp::endpoint;  // also used for TCP

SocketAddress socket_address(const Target& target);
// An IPv4-mapped IPv6 address becomes an IPv4 address.
Target target_of(const SocketAddress& address);

}  // namespace skiff::proxy
