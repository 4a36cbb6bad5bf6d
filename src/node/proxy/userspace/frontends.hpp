// The frontends of the userspace proxy (userspace_proxy.hpp), equivalent to the nftables table's
// entries. Pure functions.
#pragma once

#include <compare>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "model/services.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::proxy {

struct FrontendKey {
  bool v6 = false;
  std::optional<IpAddress> address;  // empty: every address of the node
  Protocol protocol = Protocol::tcp;
  std::uint16_t port = 0;
  auto operator<=>(const FrontendKey&) const = default;
};

struct Frontend {
  Pool inside;   // for the node itself and the cluster's pods
  Pool outside;  // for external clients; differs only with externalTrafficPolicy Local
  std::uint32_t affinity_seconds = 0;          // 0: no affinity
  std::optional<std::vector<Prefix>> sources;  // allowed source ranges; the node is always allowed
  bool closes_removed = false;                 // TCP connections end when their endpoint is removed
  bool operator==(const Frontend&) const = default;
};

struct Frontends {
  std::map<FrontendKey, Frontend> open;
  std::set<IpAddress> addresses;  // Service IPs; ports without a frontend refuse clients
};

// Adds a Service port's frontends. `has_endpoints` is true if it has a reachable endpoint anywhere.
// If not, there is no frontend and clients are refused, whereas a frontend without endpoints lets
// them time out.
void add_frontends(const ServicePort& port, const Pool& cluster, const Pool& local,
                   bool has_endpoints, Frontends& out);
// The same for a hostPort.
void add_frontends(const HostPort& port, const Pool& pool, Frontends& out);

// Selects the endpoint for a client of the userspace proxy.

class EndpointSelector {
 public:
  explicit EndpointSelector(Env env) : env_(env) {}

  // A random endpoint of the pool; with affinity the client's last one, as long as the pool has it.
  // Empty when the pool is.
  std::optional<Target> choose(const Pool& pool, std::uint32_t affinity_seconds,
                               const IpAddress& client);
  // Drops the client's affinity after its endpoint failed.
  void forget(const Pool& pool, const IpAddress& client) { affinities_.erase({pool.id, client}); }

 private:
  struct Affinity {
    Target target;
    TimePoint until;
  };
  void prune();

  Env env_;
  std::map<std::pair<std::uint32_t, IpAddress>, Affinity> affinities_;  // by pool and client
  std::size_t prune_at_ = 1024;
};

}  // namespace skiff::proxy
