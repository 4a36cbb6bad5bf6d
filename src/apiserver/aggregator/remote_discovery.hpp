// Fetches and caches, on demand, the discovery documents of aggregated API servers.
#pragma once

#include "aggregator/aggregator.hpp"

namespace skiff::apiserver {

class RemoteDiscovery {
 public:
  RemoteDiscovery(Env env, Aggregator& aggregator)
      : env_(env), aggregator_(aggregator), done_(env.executor) {}

  // Asks every server whose answer is missing or old, all at once; returns in one turn when there
  // is none.
  Task<void> refresh();
  // Its APIVersionDiscovery (apidiscovery.k8s.io/v2): without resources, and "Stale", while the
  // server has not said.
  api::Value version(const ApiService& service) const;
  // Which version of its OpenAPI v3 document there is now; "" when it has none.
  std::string openapi_hash(const ApiService& service) const;
  // The OpenAPI v2 documents of all that answer, fetched anew.
  Task<std::vector<api::Value>> openapi_v2();
  // Changes with what version() and openapi_hash() say.
  std::uint64_t generation() const noexcept { return generation_; }

 private:
  struct Known {
    api::Value version;  // null: never told
    std::string openapi_hash;
    bool current = false;
    std::string told;            // why there is no answer, as the log has it: it is said once
    std::uint64_t asked_of = 0;  // generation of the aggregator
    TimePoint until{};           // good for so long
  };
  Task<void> ask(ApiServicePtr service);
  Task<Result<api::Value>> fetch(ApiServicePtr service);
  Task<std::string> fetch_openapi_hash(ApiServicePtr service);
  Task<void> fetch_openapi_v2(ApiServicePtr service, std::vector<api::Value>* into);

  Env env_;
  Aggregator& aggregator_;
  std::map<std::string, Known> by_name_;
  std::uint64_t generation_ = 1;
  bool asking_ = false;
  Signal done_;
};

// The `resources` of an APIVersionDiscovery from those of an older APIResourceList. Pure.
api::Value to_aggregated(const api::Value& list, std::string_view group, std::string_view version);

}  // namespace skiff::apiserver
