#include "proxy/forward.hpp"

#include <algorithm>

#include "policy/cors.hpp"
#include "policy/traffic_split.hpp"
#include "policy/variables.hpp"
#include "proxy/capacity.hpp"
#include "routing/headers.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/body_guard.hpp"
#include "skiff/lib/http/read_for.hpp"
#include "skiff/lib/http/websocket.hpp"

namespace skiff::ingress {
namespace {

constexpr std::size_t kMaxMirrored = 200;  // mirrored requests in flight
constexpr Duration kTimeout = 120s;        // time to first response byte
// Requests and responses below this size are buffered instead of streamed.
constexpr std::size_t kMaxBufferedBytes = 64 * 1024;

Duration timeout_of(const Route& route) {
  return route.timeout == 0 ? kTimeout : Duration(std::chrono::milliseconds(route.timeout));
}

// gRPC requires HTTP/2 regardless of the Service's settings; gRPC-Web does not.
bool is_grpc(const http::Request& request) {
  const std::string_view type = request.headers.get("Content-Type");
  return type == "application/grpc" || type.starts_with("application/grpc+");
}

// Refuses what no route can serve, before any work is spent on it.
Verdict check_routable(const http::Request& request) {
  if (request.method == http::Method::connect)
    return DirectResponse{405, "This is not a forward proxy."};
  if (!request.target.starts_with('/'))
    return DirectResponse{400, "The request target is not a path."};
  const std::string_view authority = request.headers.get("Host");
  constexpr std::string_view kLongestSuffix = ".:65535";
  if (authority.size() > kMaxHostBytes + kLongestSuffix.size() ||
      host_name(authority).size() > kMaxHostBytes) {
    return DirectResponse{400, "The host name is too long."};
  }
  return {};
}

// The responses that need neither a policy nor a backend.
Verdict direct_response_of(Admission& admission) {
  const http::Request& request = *admission.request;
  const Route* route = admission.route;
  if (route == nullptr) {
    return DirectResponse{404, "No Ingress or Gateway serves this host and path."};
  }
  if (route->refused) {
    return DirectResponse{403, "The route has invalid or unimplemented settings; see its Events."};
  }
  if (is_looping(request)) return DirectResponse{508, "The route leads back to this proxy."};
  if (route->cors) {
    if (Verdict preflight = apply_cors(*route->cors, request, admission.to_client))
      return preflight;
  }
  if (!route->redirect) return {};
  const std::string& url = route->redirect_template;
  return DirectResponse::redirect(route->redirect->status, url.empty()
                                                               ? redirect_url(request, *route)
                                                               : expand_for(url, request, *route));
}

// 0 seconds: no limit, and no timer.
template <class T>
Task<Result<T>> within_seconds(Clock& clock, std::uint32_t seconds, Task<Result<T>> task) {
  if (seconds == 0) return task;
  return with_timeout(clock, std::chrono::seconds(seconds), "backend", std::move(task));
}

}  // namespace

// The state of one request.
struct Forwarder::RequestState : RouteMatch {
  const WeightedBackend* chosen_backend = nullptr;
  http::Request request;
  Admission admission;
  std::string target;  // for the backend
  const std::string* pool = nullptr;
  EndpointPtr endpoint;     // of the current attempt
  NamedTlsPtr backend_tls;  // of a BackendTLSPolicy
  TransportPtr transport;
  http::Exchange* exchange = nullptr;
  AccessLogEntry log_entry;
  http::BodyReader* body = nullptr;  // the rest of the request; null: all of it is here
  bool responded = false;
  bool h2c = false;              // towards the endpoint
  bool allows_trailers = false;  // trailers may follow the response body

  const Policy* policy() const { return admission.policy.get(); }
  const nginx::Backend& backend_settings() const {
    static const nginx::Backend defaults;
    return admission.policy ? admission.policy->settings.backend : defaults;
  }
  bool uses_tls(const Endpoint& to) const {
    return backend_tls || to.tls || backend_settings().tls;
  }

  http::Headers headers_for_client(const http::ResponseStream& response) const {
    http::Headers headers = response_headers(response.headers(), *route, *chosen_backend);
    apply_changes(admission.to_client, headers);
    if (response.status() < 400) apply_changes(admission.on_success, headers);
    std::string cookie = affinity_cookie(admission, *endpoint);
    if (!cookie.empty()) headers.add("Set-Cookie", std::move(cookie));
    return headers;
  }
};

Forwarder::Forwarder(Env env, TaskGroup& group, BlockingPool& hashing, BlockingPool& matching,
                     std::size_t tunnels, const serving::Report& report)
    : env_(env),
      group_(group),
      tunnel_slots_(env, tunnels, kTooManyConnections, report),
      mirror_slots_(env, kMaxMirrored, kTooManyMirroredRequests, report),
      transports_(env, group),
      backends_(env),
      policies_(env),
      access_(env, hashing, policies_, backends_, transports_),
      log_(env),
      timeouts_(env, group),
      routing_(env.executor, matching),
      gateway_tls_(env),
      dialer_(env) {}

bool Forwarder::reads_body(const http::Request& header) {
  const auto length = content_length(header.headers);
  return !length || *length > kMaxBufferedBytes;
}

void Forwarder::reject(RequestState* state, int status, std::string reason) {
  respond(state, {status, std::move(reason)});
}

void Forwarder::respond(RequestState* state, DirectResponse direct) {
  std::string text;
  if (!direct.reason.empty()) {
    text = fmt::format("{} {}", direct.status, http::reason_of(direct.status));
    text += "\n" + direct.reason + "\n";
  }
  state->log_entry.status = direct.status;
  state->log_entry.bytes = text.size();
  state->responded = true;
  http::Response response = http::Response::text(direct.status, std::move(text));
  for (auto& [name, value] : direct.headers) {
    if (name == "Location") value = with_moved_port(std::move(value), state->request, moved_ports_);
    response.headers.add(name, std::move(value));
  }
  apply_changes(state->admission.to_client, response.headers);
  state->exchange->respond(std::move(response));
}

Task<void> Forwarder::handle(http::Request request, http::Exchange& exchange) {
  RequestState state;
  state.exchange = &exchange;
  state.log_entry.started_at = env_.clock->now();
  state.log_entry.peer = request.connection->peer_address;
  state.log_entry.method = request.method_name;
  state.log_entry.target = request.target;
  state.log_entry.host = request.headers.get("Host");
  state.log_entry.referrer = request.headers.get("Referer");
  state.log_entry.agent = request.headers.get("User-Agent");
  state.log_entry.version = request.version;
  state.request = std::move(request);
  auto* body = dynamic_cast<http::BodyReader*>(&exchange);
  if (body != nullptr && body->body_follows()) state.body = body;
  // Also written if the client disconnects and this coroutine is cancelled.
  const ScopeExit log_request([&] { log_.add(state.log_entry); });
  if (Verdict refusal = check_routable(state.request))
    co_return respond(&state, std::move(*refusal));
  std::string ns;
  if (!routing_.find_on_loop(state.request, state, ns)) {
    co_await routing_.find_on_thread(&state.request, &state, std::move(ns));
  }
  co_await forward(&state);
}

Task<void> Forwarder::forward(RequestState* state) {
  const Route* route = state->route;
  if (route != nullptr) state->log_entry.route = route->name;
  state->admission.request = &state->request;
  state->admission.route = route;
  Verdict verdict = gateway_tls_.check(state->request, *state->router, route);
  if (!verdict) verdict = direct_response_of(state->admission);
  if (!verdict && (route->restricted || !route->policy.empty())) {
    verdict = co_await access_.admit(&state->admission);
  }
  if (!verdict) verdict = choose_destination(*state);
  if (verdict) co_return respond(state, std::move(*verdict));
  mirror(*state);
  co_await try_endpoints(state);
}

// Sets the backend, the pool and the target.
Verdict Forwarder::choose_destination(RequestState& state) {
  const Route& route = *state.route;
  if (route.rewrite_template.empty()) {
    state.target = backend_target(state.request, route);
  } else {
    const auto target = rewritten_target(state.request, route, state.groups);
    if (!target) return DirectResponse{400, "The rewritten path is not allowed."};
    if (is_absolute_url(route.rewrite_template)) return DirectResponse::redirect(302, *target);
    state.target = *target;
  }
  state.chosen_backend = pick_backend(route, *env_.random);
  const int status = is_grpc(state.request) ? 503 : 500;  // gRPC clients read 503 as UNAVAILABLE
  if (state.chosen_backend == nullptr) return DirectResponse{status, "The route has no backend."};
  if (state.chosen_backend->pool.empty()) {
    return DirectResponse{status, "The route's backend is invalid; see the route's status."};
  }
  if (backends_.is_refused(state.chosen_backend->pool)) {
    return DirectResponse{403, "The Service has unimplemented annotations that restrict access."};
  }
  if (!state.chosen_backend->tls.empty()) {
    state.backend_tls = gateway_tls_.find(state.chosen_backend->tls);
    if (!state.backend_tls) {
      return DirectResponse{status, "The backend's BackendTLSPolicy is invalid; see its status."};
    }
  }
  const PolicyPtr canary = policies_.find(route.canary_policy);
  const bool to_canary =
      canary && goes_to_canary(state.admission, *canary, backends_, *env_.random);
  state.pool = to_canary ? &route.canary_pool : &state.chosen_backend->pool;
  if (to_canary) state.log_entry.route = route.canary_policy;
  return {};
}

Task<void> Forwarder::try_endpoints(RequestState* state) {
  std::set<std::string> tried;
  while (!state->responded && tried.size() < kMaxAttempts) {
    EndpointPtr endpoint;
    if (tried.empty()) endpoint = pinned_endpoint(state->admission, backends_, *state->pool);
    if (!endpoint) endpoint = backends_.pick(*state->pool, tried);
    if (!endpoint) break;
    state->endpoint = endpoint;
    state->transport = state->backend_tls ? transports_.get(*state->backend_tls)
                                          : transports_.get(state->policy(), *endpoint,
                                                            state->uses_tls(*endpoint));
    state->h2c = (endpoint->h2c || state->backend_settings().http2 || is_grpc(state->request)) &&
                 !forwards_upgrade(state->request);
    if (state->body != nullptr || state->h2c) {
      co_await stream_request(state, std::move(endpoint));
    } else {
      co_await send_request(state, std::move(endpoint));
    }
    if (!state->responded) tried.insert(state->endpoint->authority);
  }
  if (state->responded) co_return;
  reject(state, 503,
         tried.empty() ? "The service has no ready endpoints."
                       : "No endpoint of the service accepts connections.");
}

// Sends a copy of the request to each mirror. Large requests are not mirrored.
void Forwarder::mirror(const RequestState& state) {
  for (const Mirror& m : state.route->mirrors) {
    if (state.body != nullptr || m.denominator == 0) continue;
    if (env_.random->below(m.denominator) >= m.numerator) continue;
    const EndpointPtr endpoint = backends_.pick(m.pool, {});
    const NamedTlsPtr tls = gateway_tls_.find(m.tls);
    if (!endpoint || (!tls && !m.tls.empty())) continue;
    Shares::Lease lease = mirror_slots_.acquire(*state.route);
    if (!lease) continue;
    http::ClientRequest request = request_for(state, *endpoint, tls || endpoint->tls);
    request.body = state.request.body;
    TransportPtr transport =
        tls ? transports_.get(*tls) : transports_.get(nullptr, *endpoint, endpoint->tls);
    group_.spawn("copy of a request", send_mirror(std::move(transport), std::move(request),
                                                  std::move(lease), state.route->name));
  }
}

Task<void> Forwarder::send_mirror(TransportPtr transport, http::ClientRequest request,
                                  Shares::Lease lease, std::string route) {
  (void)co_await race_for(transport->http1.request(std::move(request)),
                          mirror_slots_.wait_lost(&lease, std::move(route)));
}

http::ClientRequest Forwarder::request_for(const RequestState& state, const Endpoint& endpoint,
                                           bool tls) const {
  http::ClientRequest request;
  request.method = state.request.method;
  request.method_name = state.request.method_name;
  const std::string_view scheme = tls ? "https://" : "http://";
  request.url.reserve(scheme.size() + endpoint.authority.size() + state.target.size());
  request.url.append(scheme).append(endpoint.authority).append(state.target);
  request.headers = request_headers(state.request, *state.route, *state.chosen_backend);
  apply_changes(state.admission.to_backend, request.headers);
  if (endpoint.external) count_hop(state.request, request.headers);
  request.timeout = timeout_of(*state.route);
  return request;
}

Task<void> Forwarder::send_request(RequestState* state, EndpointPtr endpoint) {
  const InFlight in_flight(*endpoint);
  state->log_entry.endpoint = endpoint->authority;
  bool sent = false;
  http::ClientRequest request = request_for(*state, *endpoint, state->uses_tls(*endpoint));
  request.body = state->request.body;
  request.sent = &sent;
  // Safe methods (RFC 9110 section 9.2.1) may be retried if the first backend fails.
  const http::Method method = request.method;
  const bool safe = method == http::Method::get || method == http::Method::head ||
                    method == http::Method::options;
  const Duration timeout = std::exchange(request.timeout, Duration::zero());
  const ResponseTimeouts::Response response = co_await timeouts_.wait(
      state->transport->http1.stream(std::move(request)), timeout, safe ? endpoint : nullptr);
  if (response) {
    state->responded = true;
    co_await relay(state, response->get());
    co_return;
  }
  if (!sent || (safe && response.error().code == Code::unavailable)) {
    backends_.eject(*endpoint);
    co_return;  // the next one
  }
  reject_backend_error(state, response.error());
}

void Forwarder::reject_backend_error(RequestState* state, const Error& error) {
  if (error.code == Code::timeout) {
    reject(state, 504, "The service did not respond in time.");
  } else {
    reject(state, 502, "The service closed the connection before responding.");
  }
}

// Streams a large or HTTP/2 request. The response may start before the request ends.
Task<void> Forwarder::stream_request(RequestState* state, EndpointPtr endpoint) {
  const InFlight in_flight(*endpoint);
  state->log_entry.endpoint = endpoint->authority;
  bool sent = false;
  http::ClientRequest request = request_for(*state, *endpoint, state->uses_tls(*endpoint));
  request.sent = &sent;
  const auto length =
      state->body ? content_length(state->request.headers) : state->request.body.size();
  auto beginning = state->h2c
                       ? state->transport->http2.begin(std::move(request), length)
                       : http::begin_request(&state->transport->http1, std::move(request), length);
  auto stream = co_await std::move(beginning);
  if (!stream && !sent) {
    backends_.eject(*endpoint);
    co_return;  // the next one
  }
  if (!stream) {
    reject_backend_error(state, stream.error());
    co_return;
  }
  http::RequestStream* to = stream->get();
  Task<void> relaying = race(relay_upload_response(state, &*stream), upload(state, to));
  auto* client = dynamic_cast<http::Http2Stream*>(state->exchange);
  Task<void> exchange =
      client ? race(std::move(relaying), client->abandoned()) : std::move(relaying);
  co_await std::move(exchange);
  if (!state->exchange->responded()) reject(state, 400, "The request was canceled.");
}

// Returns only if the client aborts or no response arrives. Otherwise, the end of the response ends
// the exchange.
Task<void> Forwarder::upload(RequestState* state, http::RequestStream* to) {
  for (std::uint64_t bytes = 0;;) {
    Result<std::string> chunk = std::exchange(state->request.body, std::string());
    if (chunk->empty() && state->body != nullptr) chunk = co_await state->body->read_body();
    if (!chunk) {
      if (!state->responded) reject(state, 400, "The request body is incomplete.");
      co_return;
    }
    bytes += chunk->size();
    if (Verdict too_large = check_body_size(state->policy(), bytes)) {
      if (state->responded) co_return state->exchange->abort();
      co_return respond(state, std::move(*too_large));
    }
    const bool last = chunk->empty();
    Task<Result<void>> sending = last ? to->finish() : to->write(std::move(*chunk));
    const Result<void> written = co_await within_seconds(
        *env_.clock, state->backend_settings().send_timeout, std::move(sending));
    if (!written && written.error().code == Code::timeout && !state->responded) {
      co_return reject_backend_error(state, written.error());
    }
    if (last || !written) break;  // a backend may respond before reading everything
  }
  co_await enforce_timeout(state);
}

Task<void> Forwarder::enforce_timeout(RequestState* state) {
  // A gRPC call has its own deadline, and a stream may be silent for hours.
  const bool is_grpc_call =
      is_grpc(state->request) && dynamic_cast<http::Http2Stream*>(state->exchange) != nullptr;
  if (state->route->timeout != 0 || !is_grpc_call) {
    co_await env_.clock->sleep_for(timeout_of(*state->route));
    if (!state->responded) co_return reject_backend_error(state, {Code::timeout, ""});
  }
  Signal never(env_.executor);
  co_await never.wait();
}

Task<void> Forwarder::relay_upload_response(RequestState* state,
                                            std::unique_ptr<http::RequestStream>* stream) {
  const Result<void> header = co_await (*stream)->responded();
  if (state->responded) co_return;  // by upload()
  if (!header) {
    reject_backend_error(state, header.error());
    co_return;
  }
  state->responded = true;
  state->allows_trailers = state->h2c && !(*stream)->header_only();
  co_await relay(state, stream->get());
  auto* client = dynamic_cast<http::Http2Stream*>(state->exchange);
  if (client != nullptr) client->set_trailers((*stream)->trailers());
}

Task<void> Forwarder::relay(RequestState* state, http::ResponseStream* reply) {
  if (reply->status() == 101) {
    co_await proxy_upgrade(state, reply);
    co_return;
  }
  http::Response response;
  response.status = reply->status();
  response.headers = state->headers_for_client(*reply);
  response.compressible = false;
  state->log_entry.status = response.status;
  response.length = content_length(reply->headers());
  const bool bodiless = response.status == 204 || response.status == 304 ||
                        state->request.method == http::Method::head;
  // gRPC reports its status in trailers, or in a header that ends the stream.
  const bool buffered = state->h2c ? !state->allows_trailers
                                   : response.length && *response.length <= kMaxBufferedBytes;
  const std::uint32_t read_timeout = state->backend_settings().read_timeout;
  if (bodiless || buffered) {
    auto body =
        co_await within_seconds(*env_.clock, read_timeout, reply->read_all(kMaxBufferedBytes));
    if (!body) {
      reject(state, 502, "The service sent an incomplete response.");
      co_return;
    }
    state->log_entry.bytes = body->size();
    if (!bodiless) response.body.emplace_back(std::move(*body));
    state->exchange->respond(std::move(response));
    co_return;
  }
  if (state->h2c) state->exchange->set_read_ahead(http::kH2cWindowBytes);
  Result<void> written = co_await state->exchange->start(std::move(response));
  const http::AbortIfCanceled guard(*state->exchange);
  while (written) {
    auto chunk =
        co_await within_seconds(*env_.clock, read_timeout, http::read_for(reply, state->exchange));
    if (!chunk) state->exchange->abort();
    if (!chunk || chunk->empty()) co_return;
    state->log_entry.bytes += chunk->size();
    http::Buffers part;  // an initializer list would keep the bytes while the write is blocked
    part.emplace_back(std::move(*chunk));
    written = co_await state->exchange->write(std::move(part));
  }
}

// Relays an upgraded connection, such as a WebSocket, in both directions.
Task<void> Forwarder::proxy_upgrade(RequestState* state, http::ResponseStream* response) {
  // Otherwise the backend may go on reading requests from the connection.
  const std::string protocol(response->headers().get("Upgrade"));
  if (!forwards_upgrade(state->request) || protocol.empty() ||
      !state->request.headers.has_token("Upgrade", protocol)) {
    co_return reject(state, 502, "The service switched to a protocol that was not requested.");
  }
  http::Headers headers = state->headers_for_client(*response);
  headers.add("Upgrade", protocol);
  state->log_entry.status = 101;
  auto client = co_await state->exchange->upgrade(std::move(headers));
  if (!client) co_return;
  // The backend accepted this client, and the connection carries no further requests. Within the
  // budget, idle tunnels would be the first to be evicted.
  Shares::Lease slot;
  if (fits_tunnel_slot(state->request)) slot = tunnel_slots_.acquire(*state->route);
  const std::unique_ptr<http::ByteStream> backend = response->upgraded();
  Task<void> relaying = http::join(env_.clock, *client, backend.get());
  if (slot) {
    state->exchange->mark_authenticated();
    relaying = race(std::move(relaying), tunnel_slots_.wait_lost(&slot, state->route->name));
  }
  co_await std::move(relaying);
}

}  // namespace skiff::ingress
