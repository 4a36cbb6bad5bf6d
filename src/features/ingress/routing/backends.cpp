#include "routing/backends.hpp"

#include <algorithm>

#include "skiff/lib/pki/keys.hpp"

namespace skiff::ingress {
namespace {

constexpr Duration kEjectionTime = 5s;

EndpointPtr make_endpoint(const std::string& authority) {
  constexpr std::size_t kIdDigits = 32;
  auto endpoint = std::make_shared<Endpoint>();
  endpoint->authority = authority;
  endpoint->id = pki::sha256_hex(authority).substr(0, kIdDigits);
  return endpoint;
}

}  // namespace

const WeightedBackend* pick_backend(const Route& route, Random& random) {
  std::uint64_t total_weight = 0;
  for (const WeightedBackend& backend : route.backends) total_weight += backend.weight;
  std::uint64_t drawn = total_weight == 0 ? 0 : random.below(total_weight);
  for (const WeightedBackend& backend : route.backends) {
    if (drawn < backend.weight) return &backend;
    drawn -= backend.weight;
  }
  return nullptr;
}

void Backends::update(const Updates<Pool>& pools) {
  for (const auto& [name, entry] : pools) {
    refused_.erase(name);
    if (!entry) {
      pools_.erase(name);
      continue;
    }
    // Keep the state of endpoints that remain in the pool.
    std::vector<EndpointPtr>& known = pools_[name];
    std::vector<EndpointPtr> updated;
    const Pool& wanted = *entry;
    if (wanted.refused) refused_.emplace(name);
    for (const std::string& item : wanted.endpoints) {
      const std::string authority = item.substr(item.rfind('/') + 1);
      const auto same = std::ranges::find(known, authority, &Endpoint::authority);
      updated.push_back(same == known.end() ? make_endpoint(authority) : *same);
      updated.back()->h2c = item.starts_with(kH2c);
      updated.back()->tls = item.starts_with(kHttps);
      updated.back()->server_name = wanted.server_name;
      updated.back()->external = wanted.external;
    }
    known = std::move(updated);
  }
}

EndpointPtr Backends::pick(const std::string& pool, const std::set<std::string>& tried) const {
  const auto found = pools_.find(pool);
  if (found == pools_.end() || found->second.empty()) return nullptr;
  const TimePoint now = env_.clock->now();
  const auto draw = [&](const std::vector<EndpointPtr>& from) {
    return std::pair(&from[env_.random->below(from.size())],
                     &from[env_.random->below(from.size())]);
  };
  const auto less_loaded = [](std::pair<const EndpointPtr*, const EndpointPtr*> candidates) {
    return (*candidates.second)->active < (*candidates.first)->active ? *candidates.second
                                                                      : *candidates.first;
  };
  // Usually any endpoint will do, and the cost must not grow with the size of the pool.
  if (tried.empty()) {
    const auto candidates = draw(found->second);
    if ((*candidates.first)->ejected_until <= now && (*candidates.second)->ejected_until <= now)
      return less_loaded(candidates);
  }
  std::vector<EndpointPtr> healthy, ejected;
  for (const EndpointPtr& endpoint : found->second) {
    if (tried.contains(endpoint->authority)) continue;
    (endpoint->ejected_until > now ? ejected : healthy).push_back(endpoint);
  }
  const auto& list = healthy.empty() ? ejected : healthy;
  return list.empty() ? nullptr : less_loaded(draw(list));
}

EndpointPtr Backends::find(const std::string& pool, std::string_view id) const {
  if (!has_endpoints(pool)) return nullptr;
  const std::vector<EndpointPtr>& endpoints = pools_.at(pool);
  const auto found = std::ranges::find(endpoints, id, &Endpoint::id);
  return found == endpoints.end() || (*found)->ejected_until > env_.clock->now() ? nullptr : *found;
}

bool Backends::has_endpoints(const std::string& pool) const {
  const auto found = pools_.find(pool);
  return found != pools_.end() && !found->second.empty();
}

void Backends::eject(Endpoint& endpoint) const {
  endpoint.ejected_until = env_.clock->now() + kEjectionTime;
}

}  // namespace skiff::ingress
