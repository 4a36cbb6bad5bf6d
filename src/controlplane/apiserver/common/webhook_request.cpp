#include "common/webhook_request.hpp"

#include <algorithm>
#include <filesystem>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/redirect.hpp"

namespace skiff::apiserver {
namespace {

client::ClusterAccess with_server(client::ClusterAccess access, const std::string& server) {
  access.server = server;
  return access;
}

// Repeats the request as client-go does, while the server asks for that and there is time.
Task<Result<http::ClientResponse>> send_with_retries(Clock* clock, WebhookTransport transport,
                                                     http::ClientRequest request) {
  constexpr int kMaxRetries = 10;
  const TimePoint deadline = clock->now() + request.timeout;
  for (int retries = 0;; ++retries) {
    auto response = co_await transport(request);
    if (!response || (response->status != 429 && response->status < 500)) co_return response;
    const auto seconds = parse_integer<int>(response->headers.get("Retry-After"));
    if (!seconds || retries == kMaxRetries) co_return response;
    const TimePoint next = clock->now() + std::chrono::seconds(std::max(*seconds, 0));
    if (next >= deadline) co_return response;
    co_await clock->sleep_until(next);
    request.timeout = std::max<Duration>(deadline - clock->now(), 1ms);
  }
}

}  // namespace

std::string webhook_path(const std::string& path) {
  std::string clean = std::filesystem::path("/./" + path).lexically_normal();
  while (clean.size() > 1 && clean.ends_with('/')) clean.pop_back();
  return http::percent_encode(clean, "/$&+,:;=@");
}

WebhookUrl WebhookUrl::split(std::string url) {
  url.resize(std::min(url.find_first_of("?#"), url.size()));
  const std::size_t scheme = url.find("://");
  const std::size_t host = scheme == std::string::npos ? 0 : scheme + 3;
  const std::size_t slash = std::min(url.find('/', host), url.size());
  const std::string path = url.substr(slash);
  const auto decoded = http::percent_decode(path);
  const std::string clean = webhook_path(decoded ? *decoded : path);
  const bool unchanged = decoded && *http::percent_decode(clean) == *decoded;
  return {url.substr(0, slash), clean,
          unchanged ? http::percent_encode(path, "/$&+,:;=@%!'()*[]") : clean};
}

Task<Result<http::ClientResponse>> send_to_webhook(Clock* clock, std::string origin,
                                                   WebhookTransport transport,
                                                   http::ClientRequest request) {
  const TimePoint deadline = clock->now() + request.timeout;
  // The check below refuses plain HTTP too, whatever SKIFF_PLAIN_HTTP_HOSTS says.
  for (http::RedirectChain chain({.plain_http = http::RedirectRules::PlainHttp::follow});;) {
    SKIFF_CO_TRY(auto response, co_await send_with_retries(clock, transport, request));
    request.url = origin + request.url;
    SKIFF_CO_TRY(const bool redirected, chain.follow(response.status, response.headers, request));
    if (!redirected) co_return response;
    if (!http::same_origin(request.url, origin)) {
      co_return unavailable("failed to follow the redirect to " + request.url +
                            ": it leads to another origin");
    }
    SKIFF_CO_TRY(const http::Url to, http::Url::parse(request.url));
    request.url = to.target;
    request.timeout = deadline - clock->now();
    if (request.timeout <= Duration::zero()) {
      co_return Error{Code::timeout, "failed to follow a redirect: timed out"};
    }
  }
}

KubeconfigWebhook::KubeconfigWebhook(Env env, client::ClusterAccess access)
    : clock_(env.clock),
      url_(WebhookUrl::split(access.server)),
      client_(env, with_server(std::move(access), url_.origin)) {}

Task<Result<http::ClientResponse>> KubeconfigWebhook::request(http::ClientRequest request) {
  request.url = url_.raw_path;
  const auto transport = [this](http::ClientRequest r) { return client_.request(std::move(r)); };
  return send_to_webhook(clock_, url_.origin, transport, std::move(request));
}

}  // namespace skiff::apiserver
