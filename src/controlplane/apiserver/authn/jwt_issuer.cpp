#include "authn/jwt_issuer.hpp"

#include <algorithm>

#include "skiff/api/views/config.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::size_t kMaxIssuerDocument = 1U << 20U;
constexpr std::string_view kDiscovery = "/.well-known/openid-configuration";

}  // namespace

Result<std::unique_ptr<JwtIssuer>> JwtIssuer::make(Env env, const Value& document,
                                                   std::vector<std::string> algorithms) {
  SKIFF_TRY(ClaimRules rules, ClaimRules::parse(document));
  std::unique_ptr<JwtIssuer> out(new JwtIssuer(env, std::move(rules)));
  const auto issuer = api::configv1::JWTAuthenticator(document).issuer();
  out->url_ = issuer.url();
  out->discovery_url_ = issuer.discovery_url();
  if (out->discovery_url_.empty()) {
    std::string base = out->url_;
    while (base.ends_with('/')) base.pop_back();
    out->discovery_url_ = base + std::string(kDiscovery);
  }
  for (const std::string* url : {&out->url_, &out->discovery_url_}) {
    if (!url->starts_with("https://") || !http::Url::parse(*url)) {
      return bad_request("issuer.url \"" + *url + "\": expected an https:// URL");
    }
  }
  for (const auto& audience : issuer.audiences()) out->audiences_.push_back(audience);
  if (out->audiences_.empty()) return bad_request("issuer.audiences: at least one is required");
  if (out->audiences_.size() > 1 && issuer.audience_match_policy() != "MatchAny") {
    return bad_request("issuer.audienceMatchPolicy: must be MatchAny for multiple audiences");
  }
  for (const std::string& name : algorithms) {
    if (!pki::is_signing_algorithm(name)) {
      return bad_request("signing algorithm \"" + name + "\" is not supported");
    }
  }
  out->algorithms_ = std::move(algorithms);
  http::ClientOptions options;
  options.tls.ca_pem = issuer.certificate_authority();
  out->client_ = std::make_unique<http::Client>(env, std::move(options));
  return out;
}

Task<Result<registry::User>> JwtIssuer::authenticate(std::string text) {
  SKIFF_CO_TRY(const ParsedToken token, ParsedToken::parse(text));
  // This is cheap, and avoids a needless key refresh.
  SKIFF_CO_CHECK(token.check_claims(audiences_, env_.clock->wall()));
  if (!token.is_signed_by(keys_, algorithms_)) {
    co_await refresh();
    if (!token.is_signed_by(keys_, algorithms_)) {
      co_return oidc_error("verify token: failed to verify signature");
    }
  }
  co_return rules_.user_of(token.claims);
}

// Concurrent callers share one key fetch.
Task<void> JwtIssuer::refresh() {
  if (fetching_) co_return co_await fetched_.wait();
  const TimePoint now = env_.clock->now();
  if (last_fetch_ && now - *last_fetch_ < kMinRefetchInterval) co_return;
  last_fetch_ = now;
  fetching_ = true;
  const ScopeExit done([this] {
    fetching_ = false;
    fetched_.notify_all();
  });
  const Result<void> fetched = co_await fetch();
  if (!fetched) {
    log::warn("apiserver", "failed to fetch the OIDC issuer's keys",
              {{"issuer", url_}, {"error", fetched.error()}});
  }
}

Task<Result<Value>> JwtIssuer::get(std::string url) {
  http::ClientRequest request;
  http::allow_proxy(request);
  request.url = url;
  request.headers.add("Accept", "application/json");
  request.timeout = 10s;
  request.max_body = kMaxIssuerDocument;
  const auto response = co_await client_->request(std::move(request));
  if (!response) co_return annotate(response.error(), url);
  if (response->status != 200) {
    co_return unavailable(fmt::format("{} returned {}", url, response->status));
  }
  auto document = api::parse_json(response->body, {.max_bytes = kMaxIssuerDocument});
  if (!document) co_return annotate(document.error(), url);
  co_return std::move(*document);
}

Task<Result<void>> JwtIssuer::fetch() {
  SKIFF_CO_TRY(const Value document, co_await get(discovery_url_));
  if (document["issuer"].as_string() != url_) {
    co_return invalid("the discovery document has a different issuer: \"" +
                      document["issuer"].as_string() + "\"");
  }
  std::string jwks_uri = document["jwks_uri"].as_string();
  if (!jwks_uri.starts_with("https://")) co_return invalid("jwks_uri is not an https:// URL");
  SKIFF_CO_TRY(const Value set, co_await get(std::move(jwks_uri)));
  SKIFF_CO_TRY(keys_, parse_key_set(api::to_json(set)));
  co_return Result<void>();
}

}  // namespace skiff::apiserver
