// Limits the proxy configuration that the objects of one namespace expand to. A small HTTPRoute
// stands for the product of its listeners, hostnames and matches.
#pragma once

#include <map>
#include <string>

#include "skiff/lib/base/memory_policy.hpp"

namespace skiff::ingress {

// The nominal size of a Route without its strings and lists.
inline constexpr std::size_t kRouteBytes = 512;
// The same for a host name in a table, such as HostOwners.
inline constexpr std::size_t kHostBytes = 256;

template <class Hosts>
std::size_t size_of_hosts(const Hosts& hosts) {
  std::size_t bytes = 0;
  for (const auto& host : hosts) bytes += kHostBytes + host.size();
  return bytes;
}

class NamespaceBudget {
 public:
  // Takes `bytes` if the namespace has them left. Smaller objects may still fit after a refusal.
  bool take(const std::string& ns, std::size_t bytes) {
    std::size_t& used = used_[ns];
    if (bytes > limit_ - used) return false;
    used += bytes;
    return true;
  }

 private:
  // While routes are replaced, the node and the proxy together take about 16 times their nominal
  // size. One new Gateway can cause that on a full server, whose reserve is an eighth.
  const std::size_t limit_ = memory_share(Use::ingress_config);
  std::map<std::string, std::size_t> used_;
};

// Limits the regular expressions that are compiled for one namespace. Their cost is known only
// afterwards, so it stays spent if the object is refused.
class PatternBudget {
 public:
  // `cost` returns the cost (api/regex.hpp) of one pattern. It is not called, and the result is
  // false, once the namespace has used up its share.
  template <class F>
  bool spend(const std::string& ns, F cost) {
    std::size_t& spent = spent_[ns];
    return spent <= kLimit && (spent += cost()) <= kLimit;
  }
  bool has_left(const std::string& ns) { return spent_[ns] <= kLimit; }

 private:
  static constexpr std::size_t kLimit = 2'000'000;
  std::map<std::string, std::size_t> spent_;
};

}  // namespace skiff::ingress
