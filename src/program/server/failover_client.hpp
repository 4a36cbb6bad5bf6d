// The API client of a server's own node in a high-availability cluster. It calls this server in
// process while that is ready, and another server over HTTPS while it is not. The node therefore
// stays Ready and keeps its pods if its server loses the datastore. Use only on the event loop.
#pragma once

#include "loopback_client.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "unavailable_client.hpp"

namespace skiff::server {

class FailoverClient final : public client::Client {
 public:
  // `own_url` is this server's https://HOST:PORT.
  FailoverClient(Env env, std::string own_url, const membership::Identity& identity);

  // Until attach(), this server counts as not ready, and these are the candidates.
  void set_last_known_servers(std::vector<std::string> urls) { last_known_ = std::move(urls); }
  // Call once. `registry` and `api` outlive this.
  void attach(std::unique_ptr<client::Client> local, registry::Registry& registry,
              http::Handler& api);

  // Chooses the server, until cancelled. A switch ends the open watches.
  Task<void> run();
  Result<void> set_identity(const membership::Identity& identity);

  Task<Result<client::ObjectPtr>> get(client::Ref ref) override {
    return current().get(std::move(ref));
  }
  Task<Result<client::List>> list(client::Ref ref, client::ListOptions options) override {
    return current().list(std::move(ref), std::move(options));
  }
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(client::Ref ref,
                                                           client::ListOptions options) override;
  Task<Result<client::ObjectPtr>> create(client::Ref ref, api::Value object,
                                         client::WriteOptions options) override {
    return current().create(std::move(ref), std::move(object), std::move(options));
  }
  Task<Result<client::ObjectPtr>> update(client::Ref ref, api::Value object,
                                         client::WriteOptions options) override {
    return current().update(std::move(ref), std::move(object), std::move(options));
  }
  Task<Result<client::ObjectPtr>> patch(client::Ref ref, api::PatchType type, api::Value patch,
                                        client::WriteOptions options) override {
    return current().patch(std::move(ref), type, std::move(patch), std::move(options));
  }
  Task<Result<client::ObjectPtr>> remove(client::Ref ref, client::DeleteOptions options) override {
    return current().remove(std::move(ref), std::move(options));
  }
  Task<std::vector<Result<client::ObjectPtr>>> batch(std::vector<client::Write> writes) override {
    return current().batch(std::move(writes));
  }

 private:
  class Watch;

  bool is_local() const { return remote_.access().server == own_url_; }
  client::Client& current();
  Task<bool> is_own_server_ready();
  Task<std::optional<std::string>> first_ready(std::vector<std::string> servers);
  Task<void> choose_server();
  void switch_to(const std::string& url);

  Env env_;
  UnavailableClient unavailable_;
  std::vector<std::string> last_known_;
  std::unique_ptr<client::Client> local_;  // this and the next two are set by attach()
  registry::Registry* registry_ = nullptr;
  std::unique_ptr<LoopbackClient> own_api_;
  std::string own_url_;
  client::HttpClient remote_;  // points to `own_url_` while it is unused
  http::Client probes_;
  std::uint64_t switches_ = 0;
  Signal switched_;
};

}  // namespace skiff::server
