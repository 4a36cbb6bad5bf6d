// The client for in-process controllers and the kubelet. Requests that the registry cannot serve go
// through the API server: aggregated APIs (APIService), and token and access reviews, which are not
// stored.
#pragma once

#include "loopback_client.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"

namespace skiff::server {

class AggregatedClient final : public client::Client {
 public:
  // `registry` and `api` outlive this.
  AggregatedClient(registry::Registry& registry, http::Handler& api, const registry::User& user,
                   registry::DirectClient::Options options = {});

  Task<Result<client::ObjectPtr>> get(client::Ref ref) override;
  Task<Result<client::List>> list(client::Ref ref, client::ListOptions options) override;
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(client::Ref ref,
                                                           client::ListOptions options) override;
  Task<Result<client::ObjectPtr>> create(client::Ref ref, api::Value object,
                                         client::WriteOptions options) override;
  Task<Result<client::ObjectPtr>> update(client::Ref ref, api::Value object,
                                         client::WriteOptions options) override;
  Task<Result<client::ObjectPtr>> patch(client::Ref ref, api::PatchType type, api::Value patch,
                                        client::WriteOptions options) override;
  Task<Result<client::ObjectPtr>> remove(client::Ref ref, client::DeleteOptions options) override;
  Task<std::vector<Result<client::ObjectPtr>>> batch(std::vector<client::Write> writes) override;

 private:
  bool needs_api_server(const client::Ref& ref) const;
  Task<Result<client::ObjectPtr>> write_one(client::Write write);

  registry::Registry& registry_;
  registry::DirectClient direct_;
  LoopbackClient api_;
};

}  // namespace skiff::server
