// The HTTP/1.1 client.
#include "skiff/lib/http/client.hpp"

#include <fmt/compile.h>

#include <algorithm>
#include <span>

#include "client/response_reader.hpp"
#include "client/tunnel.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/connect_limits.hpp"
#include "sockets.hpp"
#include "url_text.hpp"
#include "write.hpp"

namespace skiff::http {
namespace {

// Internal header with the length of a streamed body. Its name is invalid on the wire.
constexpr std::string_view kBodyFollows = ":body-follows";

// May be sent again when a pooled connection turns out to be dead. As in Go, not PUT or DELETE,
// which would undo what another client has written since the first attempt.
bool is_safe(Method method) noexcept {
  return method == Method::get || method == Method::head || method == Method::options;
}

bool expects_body(Method method) noexcept {
  return method == Method::post || method == Method::put || method == Method::patch;
}

std::string origin_of(const Url& url) {
  return fmt::format(FMT_COMPILE("{}://{}:{}"), url.tls ? "https" : "http", url.host, url.port);
}

// Whether `proxy` relays the bytes of a connection to `url`, instead of forwarding each request.
bool needs_tunnel(const ProxyServer& proxy, const Url& url) {
  return url.tls || proxy.protocol == ProxyProtocol::socks5;
}

struct ConnectStep {
  const char* name;
  Duration limit;
};
constexpr ConnectStep kDialStep{"connecting", 30s}, kTunnelStep{"opening the tunnel", 1min},
    kHandshakeStep{"TLS handshake", 10s};

template <class T>
Task<Result<T>> run_step(const Pool& pool, ConnectStep step, Task<Result<T>> task) {
  if (pool.options.connect_timeout != kLimitEachStep) return task;
  return with_timeout(*pool.env.clock, step.limit, step.name, std::move(task));
}

Task<Result<void>> connect_through(Pool* pool, Stream* stream, ProxyServer proxy, Url url) {
  if (proxy.url.tls) {
    SKIFF_CO_TRY(SslPtr session,
                 pool->tls->client_session(pool->env.clock->wall(), proxy.url.host));
    stream->set_tls(std::move(session));
    SKIFF_CO_CHECK(co_await run_step(*pool, kHandshakeStep, stream->handshake()));
  }
  if (!needs_tunnel(proxy, url)) co_return Result<void>();
  co_return co_await run_step(*pool, kTunnelStep,
                              open_tunnel(stream, std::move(proxy), std::move(url)));
}

using Connected = Result<std::unique_ptr<Stream>>;
Task<Connected> connect_any(Pool* pool, std::span<const Endpoint> endpoints);

Task<void> connect_later(Pool* pool, std::span<const Endpoint> endpoints,
                         std::optional<Connected>* out) {
  constexpr Duration kAttemptDelay = 300ms;
  co_await pool->env.clock->sleep_for(kAttemptDelay);
  Connected connected = co_await connect_any(pool, endpoints);
  out->emplace(std::move(connected));
}

// Connects to the first of `endpoints`. If that takes long, the others are tried meanwhile (RFC
// 8305), because packets to an address may be dropped, typically those of one IP family. As in
// Go, the error is that of the first; the last is often one to which this host has no route.
Task<Connected> connect_any(Pool* pool, std::span<const Endpoint> endpoints) {
  const std::span<const Endpoint> rest = endpoints.subspan(1);
  const Result<int> fd = start_connect(endpoints.front());
  Error error = fd ? Error{Code::unavailable, ""} : fd.error();
  std::optional<Connected> other;
  if (fd) {
    auto stream = std::make_unique<Stream>(pool->env.executor, *fd, pool->scratch);
    if (!rest.empty()) co_await race(stream->writable(), connect_later(pool, rest, &other));
    if (other && *other) co_return std::move(*other);
    if (rest.empty() || other) co_await stream->writable();
    const int number = connect_error(*fd);
    if (number == 0) {
      stream->forget_writable();
      co_return std::move(stream);
    }
    error = connect_failure(number, endpoints.front());
  }
  if (rest.empty() || other) co_return error;
  Connected next = co_await connect_any(pool, rest);
  if (!next) co_return error;
  co_return std::move(next);
}

}  // namespace

void Pool::use_tls(std::shared_ptr<const TlsContext> created) {
  tls = std::move(created);
  idle.clear();
  ++generation;
}

// Reading the system's CAs is slow, so it runs off the event loop, at the first HTTPS request.
Task<Result<void>> Pool::make_tls() {
  auto created = co_await env.blocking->run(
      [settings = options.tls] { return TlsContext::for_client(settings); });
  if (!created) co_return created.error();
  if (!tls) use_tls(std::move(*created));
  co_return Result<void>{};
}

std::unique_ptr<Stream> Pool::take(const std::string& origin) {
  const auto it = idle.find(origin);
  if (it == idle.end()) return nullptr;
  const TimePoint oldest = env.clock->now() - options.idle_timeout;
  std::unique_ptr<Stream> found;
  // The most recently used one is the least likely to have been closed.
  while (!found && !it->second.empty()) {
    IdleConnection last = std::move(it->second.back());
    it->second.pop_back();
    if (last.since >= oldest && !is_stale(last.stream->native())) found = std::move(last.stream);
  }
  const auto first_fresh =
      std::ranges::find_if(it->second, [&](const IdleConnection& k) { return k.since >= oldest; });
  it->second.erase(it->second.begin(), first_fresh);
  if (it->second.empty()) idle.erase(it);
  return found;
}

void Pool::release_connection(const std::string& origin, std::unique_ptr<Stream> stream,
                              std::uint64_t tls_generation) {
  const TimePoint now = env.clock->now();
  // take() never sees the connections of an origin that is not requested again.
  if (now - last_sweep >= options.idle_timeout) {
    last_sweep = now;
    std::erase_if(idle, [&](const auto& entry) {
      return now - entry.second.back().since > options.idle_timeout;
    });
  }
  if (tls_generation != generation || options.max_idle_per_host == 0) return;
  std::vector<IdleConnection>& list = idle[origin];
  if (list.size() < options.max_idle_per_host) list.push_back({std::move(stream), now});
}

Task<Result<std::vector<Endpoint>>> Pool::look_up(Url url) {
  if (is_numeric(url.host)) co_return resolve(url.host, url.port);
  co_return co_await lookups.run(
      fmt::format("{}:{}", url.host, url.port), IsolatedCalls::kNoLimit,
      [host = url.host, port = url.port] { return resolve(host, port); });
}

Task<Result<std::unique_ptr<Stream>>> Pool::connect_tcp(Url url) {
  if (options.connector) {
    SKIFF_CO_TRY(UniqueFd socket, co_await options.connector());
    co_return std::make_unique<Stream>(env.executor, socket.release(), scratch);
  }
  auto found = co_await look_up(url);
  if (!found) co_return found.error();
  if (found->empty()) co_return unavailable("\"" + url.host + "\" has no address");
  // The second attempt is in the other IP family.
  const auto other = std::ranges::find_if(
      *found, [&](const Endpoint& e) { return e.protocol() != found->front().protocol(); });
  if (other != found->end()) std::rotate(found->begin() + 1, other, other + 1);
  constexpr std::size_t kMaxAddresses = 16;
  found->resize(std::min(found->size(), kMaxAddresses));
  co_return co_await connect_any(this, *found);
}

Task<Result<std::unique_ptr<Stream>>> Pool::connect(Url url, std::optional<ProxyServer> proxy,
                                                    bool may_resume) {
  const Url peer = proxy ? proxy->url : url;
  Result<std::unique_ptr<Stream>> stream = co_await run_step(*this, kDialStep, connect_tcp(peer));
  if (stream && proxy) {
    const Result<void> opened = co_await connect_through(this, stream->get(), *proxy, url);
    if (!opened) stream = opened.error();
  }
  if (!stream && proxy) {
    Error error = annotate(stream.error(), "proxy " + peer.authority());
    error.reason = kProxyConnectFailed;
    co_return error;
  }
  if (!stream || !url.tls) co_return stream;
  auto session = tls->client_session(env.clock->wall(), url.host, may_resume ? url.port : 0);
  if (!session) co_return session.error();
  const bool resuming = offers_session(**session);
  (*stream)->set_tls(std::move(*session));
  const Result<void> handshake = co_await run_step(*this, kHandshakeStep, (*stream)->handshake());
  if (handshake) co_return stream;
  if (!resuming) co_return handshake.error();
  // Some servers fail the handshake instead of ignoring a ticket that they cannot use.
  tls->forget_session(*(*stream)->tls());
  (*stream)->close();
  co_return co_await connect(std::move(url), std::move(proxy), false);
}

Client::Client(Env env, ClientOptions options)
    : pool_(std::make_shared<Pool>(std::move(env), std::move(options))) {}

Client::~Client() = default;

Result<void> Client::set_tls(TlsClientOptions tls) {
  SKIFF_TRY(auto created, TlsContext::for_client(tls));
  pool_->use_tls(std::move(created));
  pool_->options.tls = std::move(tls);
  return {};
}

void Client::close_idle() noexcept { pool_->idle.clear(); }

namespace {

// Takes the internal headers out of `request`, and adds those that the client supplies.
void complete_headers(const ClientOptions& options, ClientRequest& request) {
  request.headers.erase(kBodyFollows);
  request.headers.erase(kProxyAllowed);
  Headers headers;
  if (!request.headers.has("Host"))
    headers.add("Host", std::string(written_authority(request.url)));
  if (!options.user_agent.empty() && !request.headers.has("User-Agent")) {
    headers.add("User-Agent", options.user_agent);
  }
  if (headers.empty()) return;
  for (const Headers::Field& f : request.headers) headers.add(f.name, f.value);
  request.headers = std::move(headers);
}

// A request in the form in which it is sent, and sent again if a pooled connection is dead.
struct Prepared {
  Url url;
  std::optional<ProxyServer> proxy;
  std::string origin;  // the key of its connections in the pool
  std::string head, body;
  Method method = Method::get;
  bool* sent = nullptr;
  bool body_follows = false;
  bool chunked = false;
};

Result<Prepared> prepare(const ClientOptions& options, Url url, ClientRequest& request) {
  Prepared out;
  out.url = std::move(url);
  out.origin = origin_of(out.url);
  if (const std::string_view fixed = request.headers.get(kProxyAllowed); !fixed.empty()) {
    SKIFF_TRY(out.proxy, ProxyServer::parse(fixed));
  } else if (request.headers.has(kProxyAllowed)) {
    SKIFF_TRY(out.proxy, proxy_for(out.url));
  }
  if (out.proxy && !needs_tunnel(*out.proxy, out.url)) {
    // The absolute form (RFC 9112 section 3.2.2).
    out.url.target = fmt::format("http://{}{}", written_authority(request.url), out.url.target);
    if (out.proxy->login) {
      request.headers.set("Proxy-Authorization", out.proxy->login->authorization());
    }
  }
  if (out.proxy) out.origin += " via " + origin_of(out.proxy->url);
  out.method = request.method;
  out.sent = request.sent;
  Framing framing;
  if (const std::string* length = request.headers.find(kBodyFollows)) {
    out.body_follows = true;
    out.chunked = framing.chunked = length->empty();
    if (!framing.chunked) framing.length = std::stoull(*length);
  } else {
    framing.length = request.body.size();
    framing.length_known = !request.body.empty() || expects_body(request.method);
    out.body = std::move(request.body);
  }
  if (options.max_idle_per_host == 0) framing.connection = "close";  // RFC 9112 section 9.6
  if (request.headers.has("Upgrade")) framing.connection = "Upgrade";
  complete_headers(options, request);
  out.head = request_head(out.method == Method::other ? request.method_name : name_of(out.method),
                          out.url.target, request.headers, framing);
  return out;
}

Task<Result<std::unique_ptr<Stream>>> connect(std::shared_ptr<Pool> pool, Url url,
                                              std::optional<ProxyServer> proxy) {
  Task<Result<std::unique_ptr<Stream>>> connecting =
      pool->connect(std::move(url), std::move(proxy));
  if (pool->options.connect_timeout == kLimitEachStep) return connecting;
  return with_timeout(*pool->env.clock, pool->options.connect_timeout, "connecting",
                      std::move(connecting));
}

// Sends the request and reads the response header.
Task<Result<std::unique_ptr<ResponseReader>>> perform(std::shared_ptr<Pool> pool,
                                                      Prepared* request) {
  if ((request->url.tls || (request->proxy && request->proxy->url.tls)) && !pool->tls) {
    SKIFF_CO_CHECK(co_await pool->make_tls());
  }
  std::unique_ptr<Stream> stream = request->body_follows ? nullptr : pool->take(request->origin);
  for (;;) {
    const bool may_retry = stream != nullptr && is_safe(request->method);
    const std::uint64_t generation = pool->generation;  // it may change during the handshake
    if (!stream) {
      SKIFF_CO_TRY(stream, co_await connect(pool, request->url, request->proxy));
    }
    if (request->sent != nullptr) *request->sent = true;
    auto response =
        std::make_unique<ResponseReader>(pool, request->origin, std::exchange(stream, nullptr),
                                         generation, request->method == Method::head);
    if (request->body_follows) {
      co_await response->send_header(std::move(request->head), request->chunked);
      co_return response;
    }
    Outgoing out;
    out.head = may_retry ? request->head : std::exchange(request->head, {});
    out.tail = may_retry ? request->body : std::exchange(request->body, {});
    const Result<void> read = co_await response->exchange(std::move(out));
    if (read) co_return response;
    if (!may_retry || response->has_received()) co_return read.error();
  }
}

Task<Result<ClientResponse>> perform_buffered(std::shared_ptr<Pool> pool, Prepared* request,
                                              std::size_t max_body) {
  SKIFF_CO_TRY(const auto reply, co_await perform(std::move(pool), request));
  SKIFF_CO_TRY(auto body, co_await reply->read_all(max_body));
  co_return ClientResponse{reply->status(), reply->headers(), std::move(body)};
}

template <class T>
Task<Result<T>> with_optional_timeout(Clock& clock, Duration timeout, Task<Result<T>> task) {
  if (timeout <= Duration::zero()) return task;
  return with_timeout(clock, timeout, "waiting", std::move(task));
}

Error annotate_with_request(const ClientRequest& request, const Error& error) {
  return annotate(error, std::string(name_of(request.method)) + " " + request.url);
}

}  // namespace

Task<Result<ClientResponse>> Client::request(ClientRequest request) {
  SKIFF_CO_TRY(Url url, Url::parse(request.url));
  Result<Prepared> prepared = prepare(pool_->options, std::move(url), request);
  if (!prepared) co_return annotate_with_request(request, prepared.error());
  auto response = co_await with_optional_timeout(
      *pool_->env.clock, request.timeout, perform_buffered(pool_, &*prepared, request.max_body));
  if (!response) co_return annotate_with_request(request, response.error());
  co_return response;
}

Task<Result<std::unique_ptr<ResponseStream>>> Client::stream(ClientRequest request) {
  SKIFF_CO_TRY(Url url, Url::parse(request.url));
  Result<Prepared> prepared = prepare(pool_->options, std::move(url), request);
  if (!prepared) co_return annotate_with_request(request, prepared.error());
  auto response = co_await with_optional_timeout(*pool_->env.clock, request.timeout,
                                                 perform(pool_, &*prepared));
  if (!response) co_return annotate_with_request(request, response.error());
  co_return std::unique_ptr<ResponseStream>(std::move(*response));
}

Task<Result<std::unique_ptr<RequestStream>>> begin_request(Client* client, ClientRequest request,
                                                           std::optional<std::uint64_t> length) {
  request.headers.set(kBodyFollows, length ? fmt::to_string(*length) : "");
  SKIFF_CO_TRY(auto begun, co_await client->stream(std::move(request)));
  co_return std::unique_ptr<RequestStream>(static_cast<RequestStream*>(begun.release()));
}

}  // namespace skiff::http
