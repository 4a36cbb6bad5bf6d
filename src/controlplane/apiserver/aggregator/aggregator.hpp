// The API aggregation layer: maps group-versions to aggregated API servers ("Kubernetes API
// Aggregation Layer"). Refreshed on demand from the APIServices in the store.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/storage/store/watches.hpp"

namespace skiff::apiserver {

// One APIService.
struct ApiService {
  std::string name;  // "v1beta1.metrics.k8s.io"
  std::string group;
  std::string version;
  int group_priority = 0;
  int version_priority = 0;
  bool available = false;
  api::Value spec;
  // The front proxy client for the aggregated server; null if served locally.
  std::shared_ptr<http::Client> client;
};
using ApiServicePtr = std::shared_ptr<const ApiService>;

class Aggregator {
 public:
  Aggregator(Env env, registry::Registry& registry, http::TlsIdentity front_proxy, bool isolated)
      : env_(env),
        registry_(registry),
        front_proxy_(std::move(front_proxy)),
        isolated_(isolated),
        mirror_(registry.store(), "/apiregistration.k8s.io/apiservices/") {}

  // Returns null if there is no such APIService or it is local. The core group and the APIService
  // group are always local.
  ApiServicePtr remote(std::string_view group, std::string_view version);
  ApiServicePtr find(std::string_view group, std::string_view version);
  // Returns the APIServices of aggregated servers.
  std::vector<ApiServicePtr> remotes();
  // Increases when an APIService is added or removed, or its spec or availability changes.
  std::uint64_t generation();

  // Returns an endpoint URL for `service`, such as "https://10.42.0.7:443", varying the pod between
  // calls.
  Result<std::string> url_of(const ApiService& service) const;
  // GETs `path` with the aggregator's own identity.
  Task<Result<http::ClientResponse>> send_request(ApiServicePtr service, std::string path,
                                                  std::string accept);

  // Sets the client certificate for new connections.
  void set_front_proxy(http::TlsIdentity identity);

 private:
  void refresh();
  void apply(const store::Item& item, bool erased);
  std::shared_ptr<http::Client> make_client(const api::Value& spec) const;

  Env env_;
  registry::Registry& registry_;
  http::TlsIdentity front_proxy_;
  bool isolated_;  // see Options::isolated
  store::Mirror mirror_;
  std::map<std::string, ApiServicePtr, std::less<>> by_name_;
  std::size_t remote_count_ = 0;
  std::uint64_t generation_ = 1;
};

}  // namespace skiff::apiserver
