#include "proxy/backends.hpp"

#include <algorithm>

#include "route.hpp"

namespace skiff::ingress {
namespace {

constexpr Duration kEjectionTime = 5s;

}  // namespace

void Backends::update(const api::Value& pools) {
  for (const api::Member& pool : pools.members()) {
    if (pool.value.is_null()) {
      pools_.erase(pool.name);
      continue;
    }
    // Keep the state of endpoints that remain in the pool.
    std::vector<EndpointPtr>& known = pools_[pool.name];
    std::vector<EndpointPtr> now;
    for (const api::Value& item : pool.value.items()) {
      const bool h2c = item.as_string().starts_with(kH2c);
      const std::string authority = item.as_string().substr(h2c ? kH2c.size() : 0);
      const auto same = std::ranges::find(known, authority, &Endpoint::authority);
      now.push_back(same == known.end() ? std::make_shared<Endpoint>(Endpoint{authority}) : *same);
      now.back()->h2c = h2c;
    }
    known = std::move(now);
  }
}

EndpointPtr Backends::pick(const std::string& pool, const std::set<std::string>& tried) const {
  const auto found = pools_.find(pool);
  if (found == pools_.end()) return nullptr;
  std::vector<const EndpointPtr*> good, shunned;
  const TimePoint now = env_.clock->now();
  for (const EndpointPtr& endpoint : found->second) {
    if (tried.contains(endpoint->authority)) continue;
    (endpoint->shunned > now ? shunned : good).push_back(&endpoint);
  }
  const auto& list = good.empty() ? shunned : good;
  if (list.empty()) return nullptr;
  const EndpointPtr& one = *list[env_.random->below(list.size())];
  const EndpointPtr& other = *list[env_.random->below(list.size())];
  return other->active < one->active ? other : one;
}

void Backends::eject(Endpoint& endpoint) const {
  endpoint.shunned = env_.clock->now() + kEjectionTime;
}

}  // namespace skiff::ingress
