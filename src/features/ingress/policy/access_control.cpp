#include "policy/access_control.hpp"

#include <fmt/format.h>

#include "config/plan.hpp"
#include "policy/cors.hpp"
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

// Asks an authentication service, such as oauth2-proxy, whether a request may pass (auth-url).
// Sends the request's headers without its body. Status 2xx allows the request, and 401 and 403 are
// passed on. Anything else, including no response, denies it with 500.
Task<Verdict> check_external_auth(Admission* admission, Backends* backends,
                                  Transports* transports) {
  const auto response = co_await send_subrequest(admission, backends, transports);
  if (!response) co_return DirectResponse{500, "The authentication service is unavailable."};
  co_return verdict_of(*response, *admission);
}

// Seen between the updates of an Ingress's policy and of its routes.
DirectResponse not_configured() { return {503, "The Ingress is being reconfigured."}; }

Verdict check_source(const Policy& policy, const std::string& address) {
  const bool listed = policy.settings.allowed_sources.empty() || policy.allowed.contains(address);
  if (listed && !policy.denied.contains(address)) return {};
  return DirectResponse{403, "The client's address is not allowed."};
}

// The backend gets no password, and no header from the client that it expects from the
// authentication service, whichever check lets the request pass.
void remove_credentials(Admission& admission) {
  const nginx::Annotations& settings = admission.policy->settings;
  if (settings.basic_auth) admission.to_backend.remove.emplace_back("Authorization");
  if (!settings.external_auth) return;
  for (const std::string& name : settings.external_auth->response_headers) {
    admission.to_backend.remove.push_back(name);
  }
}

}  // namespace

Verdict check_body_size(const Policy* policy, std::uint64_t bytes) {
  const std::uint64_t limit = policy != nullptr ? policy->settings.max_body_bytes : 0;
  if (limit == 0 || bytes <= limit) return {};
  return DirectResponse{413, "The request body exceeds the proxy-body-size of the Ingress."};
}

Task<Verdict> AccessControl::admit(Admission* admission) {
  Verdict verdict = check_before_authentication(*admission);
  if (verdict || !admission->policy) co_return verdict;
  verdict = co_await authenticate(admission);
  remove_credentials(*admission);
  co_return verdict;
}

Verdict AccessControl::check_before_authentication(Admission& admission) {
  const http::Request& request = *admission.request;
  const Route& route = *admission.route;
  if (!route.client_auth_policy.empty()) {
    const PolicyPtr host_policy = policies_.find(route.client_auth_policy);
    if (!host_policy || !host_policy->settings.client_auth) return not_configured();
    if (Verdict v = certificates_.check(*host_policy, request, route, admission.to_backend))
      return v;
  }
  if (route.policy.empty()) return {};
  admission.policy = policies_.find(route.policy);
  if (!admission.policy || admission.policy->settings.canary) return not_configured();
  const Policy& policy = *admission.policy;
  if (policy.settings.cors) {
    if (Verdict v = apply_cors(*policy.settings.cors, request, admission.to_client)) return v;
  }
  const std::uint64_t bytes = content_length(request.headers).value_or(request.body.size());
  if (Verdict v = check_body_size(&policy, bytes)) return v;
  if (!policy.settings.backend.secret.empty() && policy.credentials.backend_ca_pem.empty() &&
      policy.credentials.backend_certificate_pem.empty()) {
    return DirectResponse::missing_secret();
  }
  return limiter_.check(policy, route.ns(), request.connection->peer_address, env_.clock->now(),
                        admission.permit);
}

// With `satisfy: all` the first denial decides, and with `satisfy: any` the first success.
Task<Verdict> AccessControl::authenticate(Admission* admission) {
  Policy& policy = *admission->policy;
  const nginx::Annotations& settings = policy.settings;
  const http::Request& request = *admission->request;
  Verdict verdict;
  const auto decided = [&] { return verdict.has_value() != settings.satisfy_any; };
  if (!settings.allowed_sources.empty() || !settings.denied_sources.empty()) {
    verdict = check_source(policy, request.connection->peer_address);
    // Not being on the deny list is no success.
    if (decided() && (verdict || !settings.allowed_sources.empty())) co_return verdict;
  }
  if (settings.basic_auth) {
    verdict = co_await policy.users.check(std::string(request.headers.get("Authorization")),
                                          settings.basic_auth->realm, &hashing_,
                                          std::string(admission->route->ns()));
    if (decided()) co_return verdict;
  }
  if (settings.external_auth) {
    verdict = co_await check_external_auth(admission, &backends_, &transports_);
  }
  co_return verdict;
}

}  // namespace skiff::ingress
