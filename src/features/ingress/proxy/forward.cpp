#include "proxy/forward.hpp"

#include <algorithm>

#include "policy/traffic_split.hpp"
#include "policy/variables.hpp"
#include "proxy/capacity.hpp"
#include "routing/headers.hpp"
#include "skiff/base/scope_exit.hpp"
#include "skiff/base/text.hpp"
#include "skiff/http/websocket.hpp"

namespace skiff::ingress {
namespace {

constexpr std::size_t kMaxTried = 4;     // endpoints for one request
constexpr std::size_t kMaxCopies = 200;  // mirrored requests in flight
constexpr Duration kTimeout = 120s;      // time to first response byte
// Requests and responses below this size are buffered instead of streamed.
constexpr std::size_t kWhole = 64 * 1024;

Duration timeout_of(const Route& route) {
  return route.timeout == 0 ? kTimeout : Duration(std::chrono::milliseconds(route.timeout));
}

// gRPC requires HTTP/2 regardless of the Service's settings; gRPC-Web does not.
bool is_grpc(const http::Request& request) {
  const std::string_view type = request.headers.get("Content-Type");
  return type == "application/grpc" || type.starts_with("application/grpc+");
}

// The responses that need neither a policy nor a backend.
Verdict answer_from_route(const http::Request& request, const Route* route) {
  if (route == nullptr) {
    return DirectResponse{404, "No Ingress or Gateway serves this host and path."};
  }
  if (route->refused) {
    return DirectResponse{403, "The route has invalid or unimplemented settings; see its Events."};
  }
  if (is_looping(request)) return DirectResponse{508, "The route leads back to this proxy."};
  if (!route->redirect) return {};
  const std::string& url = route->redirect_template;
  return DirectResponse::redirect(route->redirect->status, url.empty()
                                                               ? redirect_url(request, *route)
                                                               : expand_for(url, request, *route));
}

// Null if all weights are 0.
const WeightedBackend* draw_share(const Route& route, Random& random) {
  std::uint64_t all = 0;
  for (const WeightedBackend& share : route.shares) all += share.weight;
  std::uint64_t drawn = all == 0 ? 0 : random.below(all);
  for (const WeightedBackend& share : route.shares) {
    if (drawn < share.weight) return &share;
    drawn -= share.weight;
  }
  return nullptr;
}

// 0 seconds: no limit, and no timer.
template <class T>
Task<Result<T>> within_seconds(Clock& clock, std::uint32_t seconds, Task<Result<T>> task) {
  if (seconds == 0) return task;
  return with_timeout(clock, std::chrono::seconds(seconds), "backend", std::move(task));
}

}  // namespace

// One request on its way.
struct Forwarder::RequestState : RouteMatch {
  const WeightedBackend* share = nullptr;
  http::Request request;
  Admission admission;
  std::string target;  // for the backend
  const std::string* pool = nullptr;
  EndpointPtr endpoint;  // of the current attempt
  TransportPtr transport;
  http::Exchange* exchange = nullptr;
  AccessLogEntry visit;
  http::BodyReader* body = nullptr;  // the rest of the request; null: all of it is here
  bool responded = false;
  bool h2c = false;              // towards the endpoint
  bool allows_trailers = false;  // trailers may follow the response body

  const Policy* policy() const { return admission.policy.get(); }
  const nginx::Backend& backend() const {
    static const nginx::Backend defaults;
    return admission.policy ? admission.policy->settings.backend : defaults;
  }
  bool uses_tls(const Endpoint& to) const { return to.tls || backend().tls; }

  http::Headers headers_for_client(const http::ResponseStream& response) const {
    http::Headers headers = response_headers(response.headers(), *route, *share);
    apply_changes(admission.to_client, headers);
    if (response.status() < 400) apply_changes(admission.on_success, headers);
    std::string cookie = affinity_cookie(admission, *endpoint);
    if (!cookie.empty()) headers.add("Set-Cookie", std::move(cookie));
    return headers;
  }
};

Forwarder::Forwarder(Env env, TaskGroup& group, BlockingPool& hashing, BlockingPool& matching,
                     std::size_t tunnels)
    : env_(env),
      group_(group),
      tunnel_slots_(tunnels, Shares::WhenLargest::refuse),
      copies_(kMaxCopies, Shares::WhenLargest::refuse),
      transports_(env, group),
      backends_(env),
      policies_(env),
      access_(env, hashing, policies_, backends_, transports_),
      log_(env),
      timeouts_(env, group),
      routing_(env.executor, matching) {}

bool Forwarder::reads_body(const http::Request& header) {
  const auto length = length_of(header.headers);
  return !length || *length > kWhole;
}

void Forwarder::reject(RequestState* work, int status, std::string reason) {
  respond(work, {status, std::move(reason)});
}

void Forwarder::respond(RequestState* work, DirectResponse direct) {
  std::string text;
  if (!direct.reason.empty()) {
    text = std::to_string(direct.status) + " " + std::string(http::reason_of(direct.status));
    text += "\n" + direct.reason + "\n";
  }
  work->visit.status = direct.status;
  work->visit.bytes = text.size();
  work->responded = true;
  http::Response response = http::Response::text(direct.status, std::move(text));
  for (auto& [name, value] : direct.headers) response.headers.add(name, std::move(value));
  apply_changes(work->admission.to_client, response.headers);
  work->exchange->respond(std::move(response));
}

Task<void> Forwarder::handle(http::Request request, http::Exchange& exchange) {
  RequestState work;
  work.exchange = &exchange;
  work.visit.begun = env_.clock->now();
  work.visit.peer = request.connection->peer_address;
  work.visit.method = request.method_name;
  work.visit.target = request.target;
  work.visit.host = request.headers.get("Host");
  work.visit.referrer = request.headers.get("Referer");
  work.visit.agent = request.headers.get("User-Agent");
  work.visit.minor_version = request.minor_version;
  work.request = std::move(request);
  auto* body = dynamic_cast<http::BodyReader*>(&exchange);
  if (body != nullptr && body->body_follows()) work.body = body;
  // Written also when the client leaves and this coroutine is ended.
  const ScopeExit log_request([&] { log_.add(work.visit); });
  std::string queue;
  if (!routing_.find_on_loop(work.request, work, queue)) {
    Task<void> finding = routing_.find_on_thread(&work.request, &work, std::move(queue));
    co_await std::move(finding);
  }
  co_await forward(&work);
}

Task<void> Forwarder::forward(RequestState* work) {
  const Route* route = work->route;
  if (route != nullptr) work->visit.route = route->name;
  work->admission.request = &work->request;
  work->admission.route = route;
  Verdict verdict = answer_from_route(work->request, route);
  if (!verdict && (route->restricted || !route->policy.empty())) {
    verdict = co_await access_.admit(&work->admission);
  }
  if (!verdict) verdict = choose_destination(*work);
  if (verdict) co_return respond(work, std::move(*verdict));
  mirror(*work);
  co_await try_endpoints(work);
}

// Sets the share, the pool and the target.
Verdict Forwarder::choose_destination(RequestState& work) {
  const Route& route = *work.route;
  if (route.rewrite_template.empty()) {
    work.target = target_for(work.request, route);
  } else {
    const auto target = rewritten_target(work.request, route, work.groups);
    if (!target) return DirectResponse{400, "The rewritten path is not allowed."};
    if (is_absolute_url(route.rewrite_template)) return DirectResponse::redirect(302, *target);
    work.target = *target;
  }
  work.share = draw_share(route, *env_.random);
  const int status = is_grpc(work.request) ? 503 : 500;  // gRPC clients read 503 as UNAVAILABLE
  if (work.share == nullptr) return DirectResponse{status, "The route has no backend."};
  if (work.share->pool.empty()) {
    return DirectResponse{status, "The route's backend is invalid; see the route's status."};
  }
  if (backends_.is_refused(work.share->pool)) {
    return DirectResponse{403, "The Service has unimplemented annotations that restrict access."};
  }
  const PolicyPtr canary = policies_.find(route.canary_policy);
  const bool to_canary = canary && goes_to_canary(work.admission, *canary, backends_, *env_.random);
  work.pool = to_canary ? &route.canary_pool : &work.share->pool;
  if (to_canary) work.visit.route = route.canary_policy;
  return {};
}

Task<void> Forwarder::try_endpoints(RequestState* work) {
  std::set<std::string> tried;
  while (!work->responded && tried.size() < kMaxTried) {
    EndpointPtr endpoint;
    if (tried.empty()) endpoint = pinned_endpoint(work->admission, backends_, *work->pool);
    if (!endpoint) endpoint = backends_.pick(*work->pool, tried);
    if (!endpoint) break;
    work->endpoint = endpoint;
    work->transport = transports_.get(work->policy(), *endpoint, work->uses_tls(*endpoint));
    work->h2c = (endpoint->h2c || work->backend().http2 || is_grpc(work->request)) &&
                !http::is_upgrade_request(work->request);
    if (work->body != nullptr || work->h2c) {
      co_await pass_through(work, std::move(endpoint));
    } else {
      co_await send_request(work, std::move(endpoint));
    }
    if (!work->responded) tried.insert(work->endpoint->authority);
  }
  if (work->responded) co_return;
  reject(work, 503,
         tried.empty() ? "The service has no ready endpoints."
                       : "No endpoint of the service accepts connections.");
}

// Sends a copy of the request to each mirror. Large requests are not mirrored.
void Forwarder::mirror(const RequestState& work) {
  for (const Mirror& m : work.route->mirrors) {
    if (work.body != nullptr || m.whole == 0) continue;
    if (env_.random->below(m.whole) >= m.part) continue;
    const EndpointPtr endpoint = backends_.pick(m.pool, {});
    if (!endpoint) continue;
    Shares::Lease lease = copies_.acquire(work.route->ns());
    if (!lease) continue;
    http::ClientRequest request = request_for(work, *endpoint);
    request.body = work.request.body;
    TransportPtr transport = transports_.get(nullptr, *endpoint, endpoint->tls);
    group_.spawn("copy of a request",
                 send_mirror(std::move(transport), std::move(request), std::move(lease)));
  }
}

Task<void> Forwarder::send_mirror(TransportPtr transport, http::ClientRequest request,
                                  Shares::Lease lease) {
  auto sending = transport->http1.request(std::move(request));
  (void)co_await race_for(std::move(sending), lease.revoked());
}

http::ClientRequest Forwarder::request_for(const RequestState& work,
                                           const Endpoint& endpoint) const {
  http::ClientRequest request;
  request.method = work.request.method;
  request.method_name = work.request.method_name;
  const std::string_view scheme = work.uses_tls(endpoint) ? "https://" : "http://";
  request.url.reserve(scheme.size() + endpoint.authority.size() + work.target.size());
  request.url.append(scheme).append(endpoint.authority).append(work.target);
  request.headers = request_headers(work.request, *work.route, *work.share);
  apply_changes(work.admission.to_backend, request.headers);
  if (endpoint.external) count_hop(work.request, request.headers);
  request.timeout = timeout_of(*work.route);
  return request;
}

namespace {

// An endpoint at work on a request.
struct Busy {
  Endpoint& endpoint;
  explicit Busy(Endpoint& e) : endpoint(e) { ++e.active; }
  ~Busy() { --endpoint.active; }
};

}  // namespace

Task<void> Forwarder::send_request(RequestState* work, EndpointPtr endpoint) {
  const Busy busy(*endpoint);
  work->visit.endpoint = endpoint->authority;
  bool sent = false;
  http::ClientRequest request = request_for(*work, *endpoint);
  request.body = work->request.body;
  request.sent = &sent;
  // Safe methods (RFC 9110 section 9.2.1) may be retried if the first backend fails.
  const http::Method method = request.method;
  const bool safe = method == http::Method::get || method == http::Method::head ||
                    method == http::Method::options;
  const Duration timeout = std::exchange(request.timeout, Duration::zero());
  auto call = timeouts_.wait(work->transport->http1.stream(std::move(request)), timeout,
                             safe ? endpoint : nullptr);
  const ResponseTimeouts::Response response = co_await std::move(call);
  if (response) {
    work->responded = true;
    co_await relay(work, response->get());
    co_return;
  }
  if (!sent || (safe && response.error().code == Code::unavailable)) {
    backends_.eject(*endpoint);
    co_return;  // the next one
  }
  give_up(work, response.error());
}

void Forwarder::give_up(RequestState* work, const Error& error) {
  if (error.code == Code::timeout) {
    reject(work, 504, "The service did not respond in time.");
  } else {
    reject(work, 502, "The service closed the connection before responding.");
  }
}

// Streams a large or HTTP/2 request. The response may start before the request ends.
Task<void> Forwarder::pass_through(RequestState* work, EndpointPtr endpoint) {
  const Busy busy(*endpoint);
  work->visit.endpoint = endpoint->authority;
  bool sent = false;
  http::ClientRequest request = request_for(*work, *endpoint);
  request.sent = &sent;
  const auto length = work->body ? length_of(work->request.headers) : work->request.body.size();
  auto beginning = work->h2c
                       ? work->transport->http2.begin(std::move(request), length)
                       : http::begin_request(&work->transport->http1, std::move(request), length);
  auto stream = co_await std::move(beginning);
  if (!stream && !sent) {
    backends_.eject(*endpoint);
    co_return;  // the next one
  }
  if (!stream) {
    give_up(work, stream.error());
    co_return;
  }
  http::RequestStream* to = stream->get();
  Task<void> passing = race(handle_upload(work, &*stream), upload(work, to));
  auto* client = dynamic_cast<http::Http2Stream*>(work->exchange);
  Task<void> whole = client ? race(std::move(passing), client->abandoned()) : std::move(passing);
  co_await std::move(whole);
  if (!work->exchange->responded()) reject(work, 400, "The request was canceled.");
}

// Returns only if the client aborts or no response arrives. Otherwise, the end of the response ends
// the exchange.
Task<void> Forwarder::upload(RequestState* work, http::RequestStream* to) {
  for (std::uint64_t bytes = 0;;) {
    Result<std::string> part = std::exchange(work->request.body, std::string());
    if (part->empty() && work->body != nullptr) part = co_await work->body->read_body();
    if (!part) {
      if (!work->responded) reject(work, 400, "The request body is incomplete.");
      co_return;
    }
    bytes += part->size();
    if (Verdict too_large = check_body_size(work->policy(), bytes)) {
      if (work->responded) co_return work->exchange->abort();
      co_return respond(work, std::move(*too_large));
    }
    const bool last = part->empty();
    Task<Result<void>> sending = last ? to->finish() : to->write(std::move(*part));
    auto limited = within_seconds(*env_.clock, work->backend().send_timeout, std::move(sending));
    const Result<void> taken = co_await std::move(limited);
    if (!taken && taken.error().code == Code::timeout && !work->responded) {
      co_return give_up(work, taken.error());
    }
    if (last || !taken) break;  // a backend may respond before reading everything
  }
  co_await enforce_timeout(work);
}

Task<void> Forwarder::enforce_timeout(RequestState* work) {
  // A call of gRPC brings its own deadline, and a stream may be silent for hours.
  const bool endless =
      is_grpc(work->request) && dynamic_cast<http::Http2Stream*>(work->exchange) != nullptr;
  if (work->route->timeout != 0 || !endless) {
    co_await env_.clock->sleep_for(timeout_of(*work->route));
    if (!work->responded) co_return give_up(work, {Code::timeout, ""});
  }
  Signal never(env_.executor);
  co_await never.wait();
}

Task<void> Forwarder::handle_upload(RequestState* work,
                                    std::unique_ptr<http::RequestStream>* stream) {
  const Result<void> header = co_await (*stream)->responded();
  if (work->responded) co_return;  // by upload(), in this very turn
  if (!header) {
    give_up(work, header.error());
    co_return;
  }
  work->responded = true;
  work->allows_trailers = work->h2c && !(*stream)->header_only();
  co_await relay(work, stream->get());
  auto* client = dynamic_cast<http::Http2Stream*>(work->exchange);
  if (client != nullptr) client->set_trailers((*stream)->trailers());
}

Task<void> Forwarder::relay(RequestState* work, http::ResponseStream* reply) {
  if (reply->status() == 101) {
    co_await proxy_upgrade(work, reply);
    co_return;
  }
  http::Response response;
  response.status = reply->status();
  response.headers = work->headers_for_client(*reply);
  response.compressible = false;
  work->visit.status = response.status;
  response.length = length_of(reply->headers());
  const bool bodiless = response.status == 204 || response.status == 304 ||
                        work->request.method == http::Method::head;
  // gRPC reports its status in trailers, or in a header that ends the stream.
  const bool whole =
      work->h2c ? !work->allows_trailers : response.length && *response.length <= kWhole;
  const std::uint32_t read_timeout = work->backend().read_timeout;
  if (bodiless || whole) {
    auto reading = within_seconds(*env_.clock, read_timeout, reply->read_all(kWhole));
    auto body = co_await std::move(reading);
    if (!body) {
      reject(work, 502, "The service sent an incomplete response.");
      co_return;
    }
    work->visit.bytes = body->size();
    if (!bodiless) response.body.emplace_back(std::move(*body));
    work->exchange->respond(std::move(response));
    co_return;
  }
  if (work->h2c) work->exchange->set_read_ahead(http::kH2cWindowBytes);
  Result<void> taken = co_await work->exchange->start(std::move(response));
  while (taken) {
    auto reading = within_seconds(*env_.clock, read_timeout, reply->read());
    auto part = co_await std::move(reading);
    if (!part) work->exchange->abort();
    if (!part || part->empty()) co_return;
    work->visit.bytes += part->size();
    http::Buffers out;
    out.emplace_back(std::move(*part));
    taken = co_await work->exchange->write(std::move(out));
  }
}

// Relays an upgraded connection, such as a WebSocket, in both directions.
Task<void> Forwarder::proxy_upgrade(RequestState* work, http::ResponseStream* response) {
  http::Headers headers = work->headers_for_client(*response);
  headers.add("Upgrade", std::string(response->headers().get("Upgrade")));
  work->visit.status = 101;
  auto client = co_await work->exchange->upgrade(std::move(headers));
  if (!client) co_return;
  // The backend accepted this client, and the connection carries no further requests. Within the
  // budget, idle tunnels would be the first to be evicted.
  Shares::Lease slot;
  if (fits_tunnel_slot(work->request)) slot = tunnel_slots_.acquire(work->route->ns());
  const std::unique_ptr<http::ByteStream> backend = response->upgraded();
  Task<void> relaying = http::join(env_.clock, *client, backend.get());
  if (slot) {
    work->exchange->mark_authenticated();
    relaying = race(std::move(relaying), slot.revoked());
  }
  co_await std::move(relaying);
}

}  // namespace skiff::ingress
