// Limits the request rate and the concurrent requests of each client address and Ingress.
#pragma once

#include <functional>
#include <map>
#include <optional>

#include "policy/policy.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::ingress {

class RateLimiter {
 public:
  // Counts as a concurrent request until it is destroyed, which must be before the limiter is.
  using Permit = std::optional<ScopeExit<std::function<void()>>>;

  // Beyond this number of tracked clients, the namespace with the most loses the one that was seen
  // least recently, which starts afresh.
  static constexpr std::size_t kMaxClients = 50'000;

  // `ns` is the namespace of the policy. Sets `permit` if the policy limits concurrent requests.
  Verdict check(const Policy& policy, std::string_view ns, const std::string& address,
                TimePoint now, Permit& permit);

 private:
  // The generic cell rate algorithm: when each limit's leaky bucket will be empty.
  struct Buckets {
    TimePoint per_second{}, per_minute{};
  };

  struct Client {
    Buckets buckets;
    Shares::Lease lease;
  };

  Buckets& buckets_of(const std::string& key, std::string_view ns);

  Shares client_shares_{kMaxClients, Shares::WhenLargest::replace_oldest};  // by namespace
  std::map<std::string, Client> clients_;
  std::map<std::string, std::uint32_t> concurrent_;  // only clients with requests in flight
};

}  // namespace skiff::ingress
