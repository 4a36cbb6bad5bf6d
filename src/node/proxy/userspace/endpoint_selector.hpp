// Selects the endpoint for a client of the userspace proxy.
#pragma once

#include <map>
#include <optional>

#include "skiff/lib/base/env.hpp"
#include "userspace/frontends.hpp"

namespace skiff::proxy {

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
