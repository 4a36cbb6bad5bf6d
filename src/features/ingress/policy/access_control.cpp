#include "policy/access_control.hpp"

#include "policy/cors.hpp"
#include "policy/external_auth.hpp"
#include "routing/headers.hpp"

namespace skiff::ingress {
namespace {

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
