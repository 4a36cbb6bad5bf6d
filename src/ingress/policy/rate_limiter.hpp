// Limits the request rate and the concurrent requests of each client address and Ingress.
#pragma once

#include <map>
#include <memory>

#include "policy/policy.hpp"
#include "skiff/base/lru_map.hpp"

namespace skiff::ingress {

class RateLimiter {
 public:
  // Counts as a concurrent request until it is destroyed, which must be before the limiter is.
  using Permit = std::shared_ptr<void>;

  // Beyond this number of tracked clients, those that were seen least recently start afresh.
  static constexpr std::size_t kMaxClients = 50'000;

  // Sets `permit` if the policy limits concurrent requests.
  Verdict check(const Policy& policy, const std::string& address, TimePoint now, Permit& permit);

 private:
  // The generic cell rate algorithm: when each limit's leaky bucket will be empty.
  struct Buckets {
    TimePoint per_second{}, per_minute{};
  };

  LruMap<Buckets> buckets_{kMaxClients};
  std::map<std::string, std::uint32_t> concurrent_;  // only clients with requests in flight
};

}  // namespace skiff::ingress
