#include "policy/rate_limiter.hpp"

namespace skiff::ingress {
namespace {

// Adds a request to a bucket that drains `rate` requests per `period`. As in nginx, it holds one
// more than the burst of rate * multiplier. Returns false if it is full.
bool add_to_bucket(TimePoint& empty_at, TimePoint now, std::uint32_t rate, Duration period,
                   std::uint32_t multiplier) {
  if (rate == 0) return true;
  if (empty_at - now > period * multiplier) return false;
  empty_at = std::max(empty_at, now) + period / rate;
  return true;
}

}  // namespace

RateLimiter::Buckets& RateLimiter::buckets_of(const std::string& key, std::string_view ns) {
  const auto [client, added] = clients_.try_emplace(key);
  Shares::Lease& lease = client->second.lease;
  if (added) {
    lease = client_shares_.acquire(ns);
    lease.on_revoked([this, at = client] { clients_.erase(at); });
  }
  lease.touch();
  return client->second.buckets;
}

Verdict RateLimiter::check(const Policy& policy, std::string_view ns, const std::string& address,
                           TimePoint now, Permit& permit) {
  const nginx::RateLimits& limits = policy.settings.rate_limits;
  const bool limits_rate = limits.per_second != 0 || limits.per_minute != 0;
  if ((!limits_rate && limits.concurrent == 0) || policy.unlimited.contains(address)) return {};
  const std::string key = policy.id + " " + address;
  if (limits.concurrent != 0) {
    const auto count = concurrent_.try_emplace(key).first;
    if (count->second >= limits.concurrent) {
      return DirectResponse{503, "This address has too many concurrent requests."};
    }
    ++count->second;
    permit.emplace([this, count] {
      if (--count->second == 0) concurrent_.erase(count);
    });
  }
  if (!limits_rate) return {};
  Buckets& stored = buckets_of(key, ns);
  Buckets next = stored;  // a rejected request counts against neither limit
  if (!add_to_bucket(next.per_minute, now, limits.per_minute, 1min, limits.burst_multiplier) ||
      !add_to_bucket(next.per_second, now, limits.per_second, 1s, limits.burst_multiplier)) {
    return DirectResponse{503, "This address has sent too many requests."};
  }
  stored = next;
  return {};
}

}  // namespace skiff::ingress
