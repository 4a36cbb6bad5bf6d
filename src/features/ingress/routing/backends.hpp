// The ingress proxy's backend pools and load balancing. Use only on the event loop.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "config/route.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::ingress {

struct Endpoint {
  std::string authority;      // "10.42.0.7:80"
  std::size_t active = 0;     // requests in flight
  TimePoint ejected_until{};  // after a connect failure, deprioritized until this time
  bool h2c = false, tls = false;
  std::string id;           // for affinity cookies; the same on every node
  std::string server_name;  // of its Pool
  bool external = false;    // the same
};
using EndpointPtr = std::shared_ptr<Endpoint>;

// Chooses by weight. Null if all weights are 0.
const WeightedBackend* pick_backend(const Route& route, Random& random);

// Counts a request or a relayed connection to an endpoint.
struct InFlight {
  Endpoint& endpoint;
  explicit InFlight(Endpoint& e) : endpoint(e) { ++e.active; }
  ~InFlight() { --endpoint.active; }
};

inline constexpr std::size_t kMaxAttempts = 4;  // endpoints for one request or connection

class Backends {
 public:
  explicit Backends(Env env) : env_(env) {}

  void update(const Updates<Pool>& pools);

  // Picks the less loaded of two random endpoints. Returns null if all were already tried.
  EndpointPtr pick(const std::string& pool, const std::set<std::string>& tried) const;
  // The endpoint with this `id`, unless it has just failed; else null.
  EndpointPtr find(const std::string& pool, std::string_view id) const;
  bool has_endpoints(const std::string& pool) const;
  bool is_refused(const std::string& pool) const { return refused_.contains(pool); }
  void eject(Endpoint& endpoint) const;

 private:
  Env env_;
  std::map<std::string, std::vector<EndpointPtr>> pools_;
  std::set<std::string> refused_;  // see Pool::refused
};

}  // namespace skiff::ingress
