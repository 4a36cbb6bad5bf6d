// Forwards requests to endpoints. A request that was not yet sent is retried on another endpoint,
// so removing an endpoint loses none.
#pragma once

#include <memory>

#include "policy/access_control.hpp"
#include "policy/gateway_tls.hpp"
#include "proxy/access_log.hpp"
#include "proxy/response_timeouts.hpp"
#include "proxy/route_slots.hpp"
#include "routing/backends.hpp"
#include "routing/moved_ports.hpp"
#include "routing/routing.hpp"
#include "skiff/lib/base/shares.hpp"
#include "skiff/lib/http/tls_routing.hpp"

namespace skiff::ingress {

class Forwarder final : public http::BodyHandler, public http::TlsRouter {
 public:
  // `group` runs work that continues after a response. *this must outlive it. Up to `tunnels`
  // upgraded connections are exempted from the server's memory budget. Password hashes run on
  // `hashing`, and regular expressions on `matching`.
  Forwarder(Env env, TaskGroup& group, BlockingPool& hashing, BlockingPool& matching,
            std::size_t tunnels, const serving::Report& report);

  Routing& routing() noexcept { return routing_; }
  Backends& backends() noexcept { return backends_; }
  Policies& policies() noexcept { return policies_; }
  GatewayTls& gateway_tls() noexcept { return gateway_tls_; }
  AccessLog& log() noexcept { return log_; }
  ResponseTimeouts& timeouts() noexcept { return timeouts_; }
  void set_moved_ports(std::vector<MovedPort> ports) { moved_ports_ = std::move(ports); }

  // Short bodies are buffered to allow retries; longer ones are streamed.
  bool reads_body(const http::Request& header) override;
  Task<void> handle(http::Request request, http::Exchange& exchange) override;

  // The TLS connections of Gateways (tls_routes.cpp).
  bool routes_port(std::uint16_t local_port) const override;
  http::TlsAction route(const http::ConnectionInfo& connection) const override;
  bool admits(const http::ConnectionInfo& connection) override;
  Task<void> relay(const http::RawConnection* connection) override;

 private:
  Task<void> relay_to_pool(const http::RawConnection* connection, const Route* route,
                           std::string pool, AccessLogEntry* entry);

  struct RequestState;
  Task<void> forward(RequestState* state);
  Verdict choose_destination(RequestState& state);
  Task<void> try_endpoints(RequestState* state);
  void mirror(const RequestState& state);
  Task<void> send_mirror(TransportPtr transport, http::ClientRequest request, Shares::Lease lease,
                         std::string route);
  http::ClientRequest request_for(const RequestState& state, const Endpoint& endpoint,
                                  bool tls) const;
  Task<void> send_request(RequestState* state, EndpointPtr endpoint);
  Task<void> stream_request(RequestState* state, EndpointPtr endpoint);
  Task<void> upload(RequestState* state, http::RequestStream* to);
  Task<void> enforce_timeout(RequestState* state);
  Task<void> relay_upload_response(RequestState* state,
                                   std::unique_ptr<http::RequestStream>* stream);
  void reject_backend_error(RequestState* state, const Error& error);
  Task<void> relay(RequestState* state, http::ResponseStream* response);
  Task<void> proxy_upgrade(RequestState* state, http::ResponseStream* response);
  void reject(RequestState* state, int status, std::string reason);
  void respond(RequestState* state, DirectResponse direct);

  Env env_;
  TaskGroup& group_;
  RouteSlots tunnel_slots_;
  RouteSlots mirror_slots_;  // mirrored requests in flight
  Transports transports_;
  Backends backends_;
  Policies policies_;
  AccessControl access_;
  AccessLog log_;
  ResponseTimeouts timeouts_;
  Routing routing_;
  GatewayTls gateway_tls_;
  http::Dialer dialer_;
  std::vector<MovedPort> moved_ports_;
};

}  // namespace skiff::ingress
