#include "skiff/program/membership/server_name.hpp"

#include "skiff/controlplane/apiserver/node_bindings.hpp"
#include "skiff/lib/base/backoff.hpp"

namespace skiff::membership {
namespace {

Task<void> record_server_name(registry::Registry* registry, std::string name,
                              std::vector<std::string> hosts) {
  apiserver::NodeBindings bindings(*registry);
  for (Backoff backoff(100ms, 10s);;) {
    const Result<void> bound = co_await bindings.bind_server(name, hosts);
    if (bound) co_return;
    if (bound.error().code == Code::forbidden) {
      log::error("membership", "failed to reserve the server's node name",
                 {{"error", bound.error()}});
    }
    co_await registry->env().clock->sleep_for(backoff.next());
  }
}

}  // namespace

Task<Result<void>> reserve_server_name(registry::Registry* registry, TaskGroup* group,
                                       std::string name, const Identity* identity) {
  apiserver::NodeBindings bindings(*registry);
  SKIFF_CO_CHECK(co_await bindings.check_server(name));
  SKIFF_CO_TRY(const auto certificate,
               pki::Certificate::from_pem(identity->server.certificate_pem));
  std::vector<std::string> hosts = certificate.dns_names();
  for (const std::string& address : certificate.ip_addresses()) hosts.push_back(address);
  group->spawn("server name", record_server_name(registry, name, std::move(hosts)));
  co_return Result<void>();
}

}  // namespace skiff::membership
