#include "admission/webhook_client.hpp"

#include "common/webhook_request.hpp"
#include "proxy/service_resolver.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using api::admissionregistrationv1::WebhookClientConfig;

// A response may repeat the objects of its request. Go escapes some characters as six bytes, and a
// patch is also in base64.
constexpr std::size_t kResponseBytes = 6 * 1024 * 1024, kResponseBytesPerRequestByte = 8;
constexpr api::ParseLimits kResponseLimits{SIZE_MAX, 2 * api::kMaxObjectDepth};
constexpr std::int64_t kDefaultWebhookPort = 443;

}  // namespace

Result<WebhookClient::Address> WebhookClient::address_of(WebhookClientConfig config,
                                                         Duration timeout) const {
  const auto seconds = std::chrono::ceil<std::chrono::seconds>(timeout).count();
  const std::string query = fmt::format("?timeout={}s", seconds);
  if (const auto& url = config.url(); !url.empty()) {
    const WebhookUrl parts = WebhookUrl::split(url);
    return Address{parts.origin, parts.origin, parts.path + query, ""};
  }
  const auto service = config.service();
  const std::string host = service.name() + "." + service.namespace_() + ".svc";
  Address out;
  out.origin =
      fmt::format("https://{}:{}", host, service.has_port() ? service.port() : kDefaultWebhookPort);
  out.target = webhook_path(service.path()) + query;
  out.server_name = host;
  const auto endpoint = endpoint_of(registry_, service);
  if (!endpoint) {
    return Error{Code::unavailable, "failed to call webhook: Post \"" + out.origin + out.target +
                                        "\": " + endpoint.error().message};
  }
  out.endpoint = "https://" + *endpoint;
  return out;
}

std::shared_ptr<http::Client> WebhookClient::client_for(const std::string& ca_bundle,
                                                        const std::string& server_name,
                                                        const http::TlsIdentity& identity) {
  constexpr std::size_t kMaxClients = 256;
  const auto key = std::tuple(ca_bundle, server_name, identity.certificate_pem);
  if (const auto known = clients_.find(key); known != clients_.end()) return known->second;
  if (clients_.size() >= kMaxClients) clients_.clear();
  http::ClientOptions options;
  options.user_agent = "kube-apiserver-admission";
  options.tls.server_name = server_name;
  options.tls.identity = identity;
  if (const auto pem = base64_decode(ca_bundle)) options.tls.ca_pem = *pem;
  auto client = std::make_shared<http::Client>(env_, std::move(options));
  return clients_.emplace(key, std::move(client)).first->second;
}

Task<Result<Value>> WebhookClient::call(Value config, Value review, Duration timeout,
                                        WebhookCredentials* credentials) {
  if (isolated_) co_return isolation_error();
  Result<Value> response = co_await post(config, std::move(review), timeout, credentials);
  if (response) {
    failures_.clear(config);
  } else {
    failures_.record(config, response.error());
  }
  co_return response;
}

Task<Result<Value>> WebhookClient::post(Value config, Value review, Duration timeout,
                                        WebhookCredentials* credentials) {
  SKIFF_CO_TRY(const Address to, address_of(WebhookClientConfig(config), timeout));
  const std::string authority = to.origin.substr(to.origin.rfind('/') + 1);
  client::Credentials own;
  if (credentials) {
    SKIFF_CO_TRY(own, co_await credentials->for_webhook(authority));
  }
  http::ClientRequest request;
  request.method = http::Method::post;
  request.url = to.target;
  if (!to.server_name.empty()) request.headers.add("Host", authority);
  if (!own.authorization.empty()) request.headers.add("Authorization", own.authorization);
  request.headers.add("Content-Type", "application/json");
  request.headers.add("Accept", "application/json");
  request.body = api::to_json(review);
  request.timeout = timeout;
  request.max_body = kResponseBytes + kResponseBytesPerRequestByte * request.body.size();
  const std::shared_ptr<http::Client> client =
      client_for(WebhookClientConfig(config).ca_bundle(), to.server_name, own.identity);
  const auto transport = [&](http::ClientRequest r) {
    r.url = to.endpoint + r.url;
    if (to.server_name.empty()) http::allow_proxy(r);  // Services are reached directly
    return client->request(std::move(r));
  };
  const auto response =
      co_await send_to_webhook(env_.clock, to.origin, transport, std::move(request));
  const auto failed = [&](const std::string& reason) {
    return Error{Code::internal,
                 "failed to call webhook: Post \"" + to.origin + to.target + "\": " + reason};
  };
  if (!response) {
    co_return failed(response.error().code == Code::timeout ? "context deadline exceeded"
                                                            : response.error().message);
  }
  if (response->status < 200 || response->status > 206) {
    co_return Error{
        Code::internal,
        fmt::format("failed to call webhook: the server returned status {}", response->status)};
  }
  auto parsed = api::parse_json(response->body, kResponseLimits);
  if (!parsed) co_return failed("the response is not valid JSON: " + parsed.error().message);
  co_return std::move(*parsed);
}

std::string review_version(const Value& versions) {
  for (const Value& version : versions.items()) {
    if (version.as_string() == "v1" || version.as_string() == "v1beta1") return version.as_string();
  }
  return "v1";
}

}  // namespace skiff::apiserver
