#include "authn/jwt_issuer.hpp"

#include <algorithm>

#include "skiff/api/views/config.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/connect_limits.hpp"
#include "skiff/lib/http/proxy.hpp"
#include "skiff/lib/http/redirect.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr std::size_t kMaxIssuerDocument = 1U << 20U;
constexpr std::string_view kDiscovery = "/.well-known/openid-configuration";

std::string discovery_url_of(std::string issuer) {
  while (issuer.ends_with('/')) issuer.pop_back();
  return issuer + std::string(kDiscovery);
}

}  // namespace

Result<std::unique_ptr<JwtIssuer>> JwtIssuer::make(Env env, const Value& document,
                                                   std::vector<std::string> algorithms) {
  SKIFF_TRY(ClaimRules rules, ClaimRules::parse(document));
  std::unique_ptr<JwtIssuer> out(new JwtIssuer(env, std::move(rules)));
  const auto issuer = api::configv1::JWTAuthenticator(document).issuer();
  out->url_ = issuer.url();
  out->discovery_url_ = issuer.discovery_url();
  if (out->discovery_url_.empty()) out->discovery_url_ = discovery_url_of(out->url_);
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
  if (!issuer.json()["egressSelectorType"].as_string().empty())
    return bad_request("issuer.egressSelectorType: there is no egress selector; remove it");
  for (const std::string& name : algorithms) {
    if (!pki::is_signing_algorithm(name)) {
      return bad_request("signing algorithm \"" + name + "\" is not supported");
    }
  }
  out->algorithms_ = std::move(algorithms);
  http::ClientOptions options;
  options.tls.ca_pem = issuer.certificate_authority();
  options.connect_timeout = http::kLimitEachStep;
  out->client_ = std::make_shared<http::Client>(env, std::move(options));
  return out;
}

Task<Result<Value>> JwtIssuer::verified_claims(std::string text) {
  SKIFF_CO_TRY(const ParsedToken token, ParsedToken::parse(text));
  // This is cheap, and avoids a needless key refresh.
  SKIFF_CO_CHECK(token.check_claims(audiences_, env_.clock->wall()));
  if (!token.is_signed_by(keys_, algorithms_)) {
    co_await refresh();
    if (!token.is_signed_by(keys_, algorithms_)) {
      co_return oidc_error("verify token: failed to verify signature");
    }
  }
  co_return token.claims;
}

Task<Result<registry::User>> JwtIssuer::authenticate(std::string token) {
  SKIFF_CO_TRY(Value claims, co_await verified_claims(std::move(token)));
  const Result<void> resolved = co_await resolve_distributed_groups(&claims);
  if (!resolved) co_return oidc_error("distributed claim: " + resolved.error().message);
  co_return rules_.user_of(claims);
}

// It is checked with the audiences, algorithms and CAs of this issuer.
std::shared_ptr<JwtIssuer> JwtIssuer::claims_provider(const std::string& url) {
  constexpr std::size_t kMaxProviders = 16;
  if (const auto known = claims_providers_.find(url); known != claims_providers_.end())
    return known->second;
  if (claims_providers_.size() >= kMaxProviders) claims_providers_.clear();
  const std::shared_ptr<JwtIssuer> provider(new JwtIssuer(env_, ClaimRules()));
  provider->url_ = url;
  provider->discovery_url_ = discovery_url_of(url);
  provider->audiences_ = audiences_;
  provider->algorithms_ = algorithms_;
  provider->client_ = client_;
  return claims_providers_[url] = provider;
}

// A token may name an endpoint that has the groups, in another token (OpenID Connect Core 1.0,
// section 5.6.2). As upstream, aggregated claims, which have no endpoint, are left out.
Task<Result<void>> JwtIssuer::resolve_distributed_groups(Value* claims) {
  const std::string& name = rules_.groups_claim();
  const Value& given = *claims;
  if (name.empty() || given.has(name) || !given["_claim_names"].has(name)) co_return Result<void>();
  const Value& source = given["_claim_sources"][given["_claim_names"][name].as_string()];
  if (!source.is_object()) co_return invalid("_claim_sources lacks the source of " + name);
  if (source["endpoint"].as_string().empty()) co_return Result<void>();
  SKIFF_CO_TRY(const std::string body,
               co_await get(source["endpoint"].as_string(), source["access_token"].as_string()));
  const std::string token(trim(body, " \t\r\n"));
  SKIFF_CO_TRY(const ParsedToken parsed, ParsedToken::parse(token));
  const std::string url = parsed.issuer();
  if (!url.starts_with("https://")) co_return invalid("its issuer is not an https:// URL");
  const std::shared_ptr<JwtIssuer> provider = claims_provider(url);
  SKIFF_CO_TRY(const Value distributed, co_await provider->verified_claims(token));
  if (!distributed.has(name)) co_return invalid("the endpoint's token lacks " + name);
  claims->set(name, distributed[name]);
  co_return Result<void>();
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
  const Result<void> fetched = co_await fetch_keys();
  if (!fetched) {
    log::warn("apiserver", "failed to fetch the OIDC issuer's keys",
              {{"issuer", url_}, {"error", fetched.error()}});
  }
}

Task<Result<std::string>> JwtIssuer::get(std::string url, std::string bearer_token) {
  http::ClientRequest request;
  http::allow_proxy(request);
  request.url = url;
  if (!bearer_token.empty()) request.headers.add("Authorization", "Bearer " + bearer_token);
  request.timeout = 30s;
  request.max_body = kMaxIssuerDocument;
  const auto response = co_await http::request_with_redirects(client_.get(), std::move(request));
  if (!response) co_return annotate(response.error(), url);
  if (response->status != 200) {
    co_return unavailable(fmt::format("{} returned {}", url, response->status));
  }
  co_return response->body;
}

Task<Result<void>> JwtIssuer::fetch_keys() {
  SKIFF_CO_TRY(const std::string text, co_await get(discovery_url_));
  SKIFF_CO_TRY(const Value document, annotate(api::parse_json(text), discovery_url_));
  if (document["issuer"].as_string() != url_) {
    co_return invalid("the discovery document has a different issuer: \"" +
                      document["issuer"].as_string() + "\"");
  }
  std::string jwks_uri = document["jwks_uri"].as_string();
  SKIFF_CO_TRY(const http::Url url, annotate(http::Url::parse(jwks_uri), "jwks_uri"));
  // Whoever can change the keys on their way can log in as any user.
  if (!url.tls) {
    SKIFF_CO_CHECK(annotate(http::allow_plain_http(url), "jwks_uri"));
  }
  SKIFF_CO_TRY(const std::string set, co_await get(std::move(jwks_uri)));
  SKIFF_CO_TRY(keys_, parse_key_set(set));
  co_return Result<void>();
}

}  // namespace skiff::apiserver
