#include "gateway.hpp"

#include <algorithm>

#include "skiff/lib/http/proxy.hpp"

namespace skiff::etcd {
namespace {

constexpr Duration kInitialDelay = 20ms;
constexpr Duration kMaxRetryBackoff = 500ms;

http::ClientOptions client_options(const EtcdOptions& options) {
  return http::ClientOptions{.tls = options.tls,
                             .connect_timeout = options.connect_timeout,
                             .max_idle_per_host = options.connections};
}

// Together they are shorter than the deadline of /readyz.
constexpr Duration kSlowResponse = 500ms;
constexpr Duration kCheckTimeout = 1s;

RpcError unreachable(const Error& error) {
  if (error.code == Code::too_large) return {error};
  const bool is_auth_error = error.code == Code::unauthorized;  // a certificate error is permanent
  return {Error{is_auth_error ? Code::unauthorized : Code::unavailable, error.message},
          !is_auth_error};
}

double seconds_of(Duration d) { return std::chrono::duration<double>(d).count(); }

}  // namespace

GatewayMetrics::GatewayMetrics(metrics::Registry& r)
    : sent(r.counter("skiff_etcd_bytes_sent_total", "Request body bytes sent to etcd.")),
      received(
          r.counter("skiff_etcd_bytes_received_total", "Response body bytes received from etcd.")),
      registry_(r) {}

GatewayMetrics::RequestMetrics& GatewayMetrics::of(std::string_view path) {
  const std::string_view name = path.substr(path.rfind('/') + 1);
  const auto known = kinds_.find(name);
  if (known != kinds_.end()) return known->second;
  const std::vector<std::string> label = {"request"};
  const metrics::LabelValues value = {std::string(name)};
  RequestMetrics kind{
      registry_.counter("skiff_etcd_requests_total", "Requests to etcd, including retries.", label,
                        value),
      registry_.counter("skiff_etcd_failures_total",
                        "Requests that etcd refused or that did not reach it.", label, value),
      registry_.histogram(
          "skiff_etcd_request_seconds",
          "etcd request latency in seconds; for watches, the time to establish them.",
          {0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10}, label, value)};
  return kinds_.emplace(std::string(name), kind).first->second;
}

Result<void> check_options(const EtcdOptions& options) {
  if (options.endpoints.empty()) return bad_request("etcd: no endpoint is given");
  for (const std::string& endpoint : options.endpoints) {
    const auto url = http::Url::parse(endpoint);
    if (!url) {
      return bad_request("etcd: \"" + endpoint +
                         "\" is not an http:// or https:// URL: " + url.error().message);
    }
    if (url->target != "/") {
      return bad_request("etcd: \"" + endpoint + "\" has a path: give only scheme, host and port");
    }
  }
  const std::string& prefix = options.prefix;
  if (prefix.size() < 2 || prefix.front() != '/' || prefix.back() == '/') {
    return bad_request("etcd: the prefix \"" + prefix + "\" must begin with / and not end with it");
  }
  if (options.user.empty() != options.password.empty()) {
    return bad_request("etcd: user and password must be set together");
  }
  if (options.tls.identity.certificate_pem.empty() != options.tls.identity.key_pem.empty()) {
    return bad_request("etcd: client certificate and key must be set together");
  }
  if (options.connections == 0 || options.request_timeout <= Duration::zero() ||
      options.health_interval <= Duration::zero() || options.lease < Duration(1s)) {
    return bad_request("etcd: connections, timeouts and lease must be positive");
  }
  return {};
}

std::optional<std::string> LineReader::take_line() {
  const auto end = buffer_.find('\n', searched_);
  if (end == std::string::npos) {
    searched_ = buffer_.size();
    return std::nullopt;
  }
  std::string line = buffer_.substr(0, end);
  buffer_.erase(0, end + 1);
  searched_ = 0;
  return line;
}

// Stores the data in the reader instead of returning it, so that a racing timeout cannot lose it.
Task<Result<void>> LineReader::fill() {
  auto part = co_await stream_->read();
  if (!part) {
    ended_ = part.error();
  } else if (part->empty()) {
    ended_ = Error{Code::unavailable, "etcd ended the stream"};
  } else {
    received_.add(static_cast<double>(part->size()));
    buffer_ += *part;
  }
  co_return Result<void>{};
}

Task<Result<std::string>> LineReader::next(Duration idle) {
  for (;;) {
    if (auto line = take_line()) {
      if (line->empty()) continue;
      co_return std::move(*line);
    }
    if (ended_) co_return *ended_;
    if (buffer_.size() > kMaxResponseBytes) {
      co_return Error{Code::too_large, "etcd's response is malformed: unterminated message"};
    }
    const auto filled = co_await with_timeout(clock_, idle, std::string("etcd's watch"), fill());
    if (!filled && !ended_ && buffer_.size() == searched_) co_return filled.error();
  }
}

Gateway::Gateway(Env env, const EtcdOptions& options)
    : env_(env),
      options_(options),
      metrics_(env.metrics != nullptr ? *env.metrics : own_metrics_),
      client_(env, client_options(options)),
      endpoint_changed_(env.executor),
      failovers_(options.endpoints.size()),
      checking_(env.executor),
      authenticating_(env.executor) {}

void Gateway::use(std::size_t endpoint) {
  current_endpoint_ = endpoint;
  endpoint_changed_.notify_all();
}

Task<void> Gateway::wait_for_endpoint_change(std::string url) {
  while (endpoint() == url) co_await endpoint_changed_.wait();
}

// A linearizable read, which a member that is cut off from the others cannot answer.
Task<bool> Gateway::serves_reads(std::size_t endpoint) {
  const RangeRequest read{options_.prefix + "/format", "", 0, 1, true};
  http::ClientRequest request = request_to(endpoint, "/v3/kv/range", to_body(read));
  request.timeout = kCheckTimeout;
  const auto response = co_await client_.request(std::move(request));
  co_return response && response->status < 500;
}

// Fails over only to an endpoint that works, so that a slow etcd still completes requests.
Task<void> Gateway::fail_over_if_unhealthy(std::size_t endpoint) {
  const auto lock = co_await checking_.lock();
  const bool healthy = co_await serves_reads(endpoint);
  for (std::size_t i = 1; !healthy && i < failovers_.size(); ++i) {
    const std::size_t other = (endpoint + i) % failovers_.size();
    if (!co_await serves_reads(other)) continue;
    ++failovers_[endpoint];
    use(other);
    co_return;
  }
}

Task<void> Gateway::wait_for_failover(std::size_t endpoint) {
  for (const std::uint64_t before = failovers_[endpoint]; failovers_[endpoint] == before;) {
    co_await race(env_.clock->sleep_for(kSlowResponse), endpoint_changed_.wait());
    if (failovers_[endpoint] == before && !checking_.locked())
      co_await fail_over_if_unhealthy(endpoint);
  }
}

// A member that has lost power or its peers does not refuse a request, but never answers it.
Task<Result<http::ClientResponse>> Gateway::send(http::ClientRequest request) {
  auto sending = client_.request(std::move(request));
  if (options_.endpoints.size() == 1) co_return co_await std::move(sending);
  auto response = co_await race_for(std::move(sending), wait_for_failover(current_endpoint_));
  if (!response) co_return unavailable("it does not respond, but another member does");
  co_return std::move(*response);
}

http::ClientRequest Gateway::request_to(std::size_t endpoint, const std::string& path,
                                        std::string body) const {
  const std::string& base = options_.endpoints[endpoint];
  http::ClientRequest request;
  http::allow_proxy(request);
  request.method = http::Method::post;
  request.url = base + (base.ends_with('/') ? path.substr(1) : path);
  request.headers.add("Content-Type", "application/json");
  if (!token_.empty()) request.headers.add("Authorization", token_);
  request.body = std::move(body);
  request.max_body = kMaxResponseBytes;
  return request;
}

// Concurrent callers share one attempt, because checking a password is expensive for etcd.
Task<Result<void>> Gateway::authenticate() {
  const bool in_progress = authenticating_.locked();
  const auto lock = co_await authenticating_.lock();
  if (in_progress) co_return Result<void>{};
  api::Value login = api::Value::object();
  login.set("name", options_.user);
  login.set("password", options_.password);
  http::ClientRequest request =
      request_to(current_endpoint_, "/v3/auth/authenticate", api::to_json(login));
  request.headers.erase("Authorization");
  request.timeout = options_.request_timeout;
  auto response = co_await client_.request(std::move(request));
  if (!response) co_return unreachable(response.error()).error;
  if (response->status != 200) {
    const RpcError rejection = rpc_error_of(response->status, response->body);
    if (rejection.error.reason == kAuthenticationDisabled) {
      no_authentication_ = true;
      co_return Result<void>{};
    }
    co_return annotate(rejection.error, "user \"" + options_.user + "\"");
  }
  SKIFF_CO_TRY(const auto value, parse_response_json(response->body));
  token_ = value["token"].as_string();
  const bool usable = !token_.empty() && token_.size() <= 16 * 1024 &&
                      std::ranges::all_of(token_, [](char c) { return c > ' ' && c < '\x7f'; });
  if (usable) co_return Result<void>{};
  token_.clear();
  co_return Error{Code::invalid, "etcd's response is malformed: it has no token"};
}

Task<Gateway::Attempt> Gateway::attempt(std::string path, std::string body, Duration limit) {
  GatewayMetrics::RequestMetrics& kind = metrics_.of(path);
  const TimePoint begun = env_.clock->now();
  kind.requests.add();
  metrics_.sent.add(static_cast<double>(body.size()));
  Attempt out = co_await authenticate_and_send(std::move(path), std::move(body), limit);
  kind.seconds.observe(seconds_of(env_.clock->now() - begun));
  if (!out.response) kind.failures.add();
  co_return out;
}

Task<Gateway::Attempt> Gateway::authenticate_and_send(std::string path, std::string body,
                                                      Duration limit) {
  Attempt out;
  if (!options_.user.empty() && token_.empty() && !no_authentication_) {
    const auto ready = co_await authenticate();
    if (!ready) {
      out.rejection = {ready.error(), ready.error().code == Code::unavailable};
      out.transport_failed = out.rejection.transient;
      co_return out;
    }
  }
  http::ClientRequest request = request_to(current_endpoint_, path, std::move(body));
  request.timeout = limit;
  request.sent = &out.sent;
  auto response = co_await send(std::move(request));
  if (!response) {
    out.rejection = unreachable(response.error());
    out.transport_failed = out.rejection.transient;
    co_return out;
  }
  metrics_.received.add(static_cast<double>(response->body.size()));
  if (response->status != 200) {
    out.rejection = rpc_error_of(response->status, response->body);
    co_return out;
  }
  auto value = parse_response_json(response->body);
  if (value) {
    out.response = std::move(*value);
  } else {
    out.rejection = {value.error()};
  }
  co_return out;
}

Task<Result<api::Value>> Gateway::call_with_timeout(Duration limit, std::string path,
                                                    std::string body, Delivery* delivery) {
  const TimePoint deadline = env_.clock->now() + limit;
  Backoff backoff(kInitialDelay, kMaxRetryBackoff);
  std::size_t transport_failures = 0;  // attempts without a response from etcd
  bool renewed = false;
  for (;;) {
    const std::size_t used_endpoint = current_endpoint_;
    const Duration left = std::max<Duration>(deadline - env_.clock->now(), 1ms);
    Attempt result = co_await attempt(path, body, left);
    if (result.response) co_return std::move(*result.response);
    const Error error =
        annotate(result.rejection.error, "etcd at " + options_.endpoints[used_endpoint]);
    if (error.code == Code::unauthorized && !renewed && !token_.empty()) {
      renewed = true;
      token_.clear();
      continue;
    }
    if (!result.rejection.transient) co_return error;
    if (delivery != nullptr && result.sent) delivery->maybe_applied = true;
    if (env_.clock->now() >= deadline) co_return error;
    if (current_endpoint_ == used_endpoint) next_endpoint();
    if (result.transport_failed) {
      // Every pooled connection may be dead, so try each endpoint again on a new connection.
      client_.close_idle();
      if (++transport_failures > options_.endpoints.size()) co_return error;
    }
    if (delivery != nullptr && delivery->at_most_once && result.sent) co_return error;
    if (!result.transport_failed) co_await env_.clock->sleep_for(backoff.next());
  }
}

Task<Result<std::unique_ptr<LineReader>>> Gateway::open(std::string path, std::string body) {
  const std::string name = "etcd at " + endpoint();
  if (!options_.user.empty() && token_.empty() && !no_authentication_) {
    SKIFF_CO_CHECK(annotate(co_await authenticate(), name));
  }
  GatewayMetrics::RequestMetrics& kind = metrics_.of(path);
  const TimePoint begun = env_.clock->now();
  kind.requests.add();
  metrics_.sent.add(static_cast<double>(body.size()));
  http::ClientRequest request = request_to(current_endpoint_, path, std::move(body));
  request.timeout = options_.request_timeout;
  auto stream = co_await client_.stream(std::move(request));
  kind.seconds.observe(seconds_of(env_.clock->now() - begun));
  if (!stream || (*stream)->status() != 200) kind.failures.add();
  if (!stream) co_return annotate(unreachable(stream.error()).error, name);
  if ((*stream)->status() != 200) {
    const int status = (*stream)->status();
    const auto text = co_await (*stream)->read_all(64 * 1024);
    const RpcError rejection = rpc_error_of(status, text ? *text : std::string());
    if (rejection.error.code == Code::unauthorized) token_.clear();
    co_return annotate(rejection.error, name);
  }
  co_return std::make_unique<LineReader>(*env_.clock, std::move(*stream), metrics_.received);
}

Task<Result<RangeResponse>> Gateway::range_with_timeout(Duration limit, RangeRequest request) {
  auto response = co_await call_with_timeout(limit, "/v3/kv/range", to_body(request), nullptr);
  co_return response ? parse_range_response(*response) : response.error();
}

}  // namespace skiff::etcd
