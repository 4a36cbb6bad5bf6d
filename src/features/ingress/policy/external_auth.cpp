#include "policy/external_auth.hpp"

#include <fmt/format.h>

#include "config/plan.hpp"
#include "policy/variables.hpp"
#include "routing/headers.hpp"

namespace skiff::ingress {
namespace {

constexpr Duration kAuthTimeout = 60s;
constexpr std::size_t kMaxAuthEndpoints = 3;  // tried for one request
constexpr std::size_t kMaxAuthResponseBytes = 256 * 1024;
constexpr std::string_view kOriginalUrl = "$scheme://$http_host$request_uri";

http::Headers subrequest_headers(const Admission& admission, const nginx::ExternalAuth& auth) {
  const http::Request& request = *admission.request;
  const Route& route = *admission.route;
  const auto expand = [&](std::string_view text) { return expand_for(text, request, route); };
  Route to_service;
  to_service.drops_ambiguous_headers = true;
  http::Headers headers = request_headers(request, to_service, {});
  apply_changes(admission.to_backend, headers);
  headers.erase("Upgrade");
  const std::string port = fmt::to_string(auth.port);
  std::string host = authority_of(auth.host.empty() ? route.host : auth.host, port);
  if (auth.port == (auth.tls ? 443 : 80)) host.resize(host.rfind(':'));
  headers.set("Host", std::move(host));
  // Services differ in which of these they trust, so none may come from the client.
  headers.set("X-Original-URL", expand(kOriginalUrl));
  headers.set("X-Forwarded-Host", expand("$http_host"));
  for (const char* name : {"X-Original-URI", "X-Forwarded-Uri"}) {
    headers.set(name, expand("$request_uri"));
  }
  for (const char* name : {"X-Original-Method", "X-Forwarded-Method"}) {
    headers.set(name, request.method_name);
  }
  headers.set("X-Auth-Request-Redirect", expand(auth.request_redirect));
  count_hop(request, headers);
  return headers;
}

Task<Result<http::ClientResponse>> send_subrequest(const Admission* admission, Backends* backends,
                                                   Transports* transports) {
  const nginx::ExternalAuth& auth = *admission->policy->settings.external_auth;
  const std::string target = expand_for(auth.target, *admission->request, *admission->route);
  for (std::set<std::string> tried; tried.size() < kMaxAuthEndpoints;) {
    const EndpointPtr endpoint = backends->pick(admission->route->auth_pool, tried);
    if (!endpoint) break;
    tried.insert(endpoint->authority);
    bool sent = false;
    http::ClientRequest request;
    request.method = http::parse_method(auth.method);
    request.url = (auth.tls ? "https://" : "http://") + endpoint->authority + target;
    request.headers = subrequest_headers(*admission, auth);
    request.timeout = kAuthTimeout;
    request.max_body = kMaxAuthResponseBytes;
    request.sent = &sent;
    const TransportPtr transport = transports->get(nullptr, *endpoint, auth.tls);
    auto response = co_await transport->http1.request(std::move(request));
    if (response || sent) co_return response;
    backends->eject(*endpoint);
  }
  co_return unavailable("no endpoint accepts connections");
}

std::string sign_in_url(const Admission& admission, const nginx::ExternalAuth& auth) {
  const std::string parameter = auth.sign_in_parameter + "=";
  std::string url = expand_for(auth.sign_in, *admission.request, *admission.route);
  for (const char* separator : {"?", "&"}) {
    if (auth.sign_in.find(separator + parameter) != std::string::npos) return url;
  }
  const std::string original = expand_for(kOriginalUrl, *admission.request, *admission.route);
  return url + (url.find('?') == url.npos ? "?" : "&") + parameter + http::percent_encode(original);
}

void copy_header(const http::Headers& from, const std::string& name, Fields& to) {
  for (const std::string_view value : from.all(name)) to.emplace_back(name, value);
}

Verdict verdict_of(const http::ClientResponse& response, Admission& admission) {
  const nginx::ExternalAuth& auth = *admission.policy->settings.external_auth;
  if (response.status / 100 == 2) {
    for (const std::string& name : auth.response_headers) {
      copy_header(response.headers, name, admission.to_backend.add);
    }
    HeaderChanges& cookies = auth.always_set_cookie ? admission.to_client : admission.on_success;
    copy_header(response.headers, "Set-Cookie", cookies.add);
    return {};
  }
  if (response.status != 401 && response.status != 403) {
    return DirectResponse{500, "The authentication service sent an unexpected status."};
  }
  DirectResponse denial{response.status, "The authentication service denied the request."};
  if (response.status == 401 && !auth.sign_in.empty()) {
    denial = DirectResponse::redirect(302, sign_in_url(admission, auth));
  } else {
    copy_header(response.headers, "WWW-Authenticate", denial.headers);
  }
  if (denial.status == 302 || auth.always_set_cookie) {
    copy_header(response.headers, "Set-Cookie", denial.headers);
  }
  return denial;
}

}  // namespace

Task<Verdict> check_external_auth(Admission* admission, Backends* backends,
                                  Transports* transports) {
  const auto response = co_await send_subrequest(admission, backends, transports);
  if (!response) co_return DirectResponse{500, "The authentication service is unavailable."};
  co_return verdict_of(*response, *admission);
}

}  // namespace skiff::ingress
