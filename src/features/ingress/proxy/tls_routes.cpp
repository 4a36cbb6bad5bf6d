// Decides about the TLS connections of Gateways by their SNI name, and relays those of TLSRoutes.
#include "proxy/forward.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::ingress {
namespace {

http::TlsAction action_of(const GatewayListener& listener) {
  switch (listener.mode) {
    case GatewayListener::Mode::pass_through:
      return http::TlsAction::pass_through;
    case GatewayListener::Mode::terminate:
      return http::TlsAction::terminate;
    case GatewayListener::Mode::http:
      break;
  }
  return listener.client_certificates == GatewayListener::ClientCertificates::ignored
             ? http::TlsAction::serve
             : http::TlsAction::serve_with_certificate;
}

}  // namespace

bool Forwarder::routes_port(std::uint16_t local_port) const {
  return is_own_port(local_port) || routing_.router()->users_of(local_port).gateways;
}

http::TlsAction Forwarder::route(const http::ConnectionInfo& connection) const {
  const Router& router = *routing_.router();
  const auto* listener = router.find_listener(connection.local_port, connection.server_name);
  if (listener != nullptr && (listener->mode == GatewayListener::Mode::http ||
                              router.find_tls_route(*listener, connection.server_name))) {
    return action_of(*listener);
  }
  const Router::PortUsers users = router.users_of(connection.local_port);
  const bool may_be_served = users.ingresses || (listener == nullptr && users.http_listeners);
  return may_be_served ? http::TlsAction::serve : http::TlsAction::reject;
}

// The connection may be meant for an Ingress. Each request to a Gateway is checked anyway.
bool Forwarder::admits(const http::ConnectionInfo& connection) {
  const Router& router = *routing_.router();
  const auto* listener = router.find_listener(connection.local_port, connection.server_name);
  return router.users_of(connection.local_port).ingresses ||
         (listener != nullptr && gateway_tls_.admits(*listener, connection));
}

Task<void> Forwarder::relay(const http::RawConnection* connection) {
  const http::ConnectionInfo& info = *connection->info;
  const std::shared_ptr<const Router> router = routing_.router();  // keeps the route alive
  const auto* listener = router->find_listener(info.local_port, info.server_name);
  // The listener may have changed during the handshake.
  if (listener == nullptr || action_of(*listener) != connection->action) co_return;
  const Route* found = router->find_tls_route(*listener, info.server_name);
  if (found == nullptr) co_return;
  AccessLogEntry entry{.peer = info.peer_address,
                       .method = "TLS",
                       .target = "-",
                       .host = info.server_name,
                       .status = 503,
                       .route = found->name,
                       .started_at = env_.clock->now()};
  const ScopeExit log_connection([&] { log_.add(entry); });
  const WeightedBackend* backend = pick_backend(*found, *env_.random);
  if (found->refused || backend == nullptr) co_return;
  co_await relay_to_pool(connection, found, backend->pool, &entry);
}

Task<void> Forwarder::relay_to_pool(const http::RawConnection* connection, const Route* route,
                                    std::string pool, AccessLogEntry* entry) {
  for (std::set<std::string> tried; tried.size() < kMaxAttempts;) {
    const EndpointPtr endpoint = backends_.pick(pool, tried);
    // An external endpoint may be this proxy, and raw bytes have no count of hops.
    if (!endpoint || endpoint->external) co_return;
    tried.insert(endpoint->authority);
    entry->endpoint = endpoint->authority;
    const InFlight in_flight(*endpoint);
    const auto backend = co_await with_timeout(*env_.clock, kConnectTimeout, "backend",
                                               dialer_.connect(endpoint->authority));
    if (!backend) {
      backends_.eject(*endpoint);
      continue;
    }
    entry->status = 200;
    Shares::Lease slot = tunnel_slots_.acquire(*route);
    Task<void> relaying = http::join(env_.clock, connection->bytes, backend->get());
    if (slot) {
      connection->mark_authenticated();
      relaying = race(std::move(relaying), tunnel_slots_.wait_lost(&slot, route->name));
    }
    co_await std::move(relaying);
    co_return;
  }
}

}  // namespace skiff::ingress
