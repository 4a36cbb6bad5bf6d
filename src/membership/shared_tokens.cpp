#include "skiff/membership/shared_tokens.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/apiserver/apiserver.hpp"
#include "skiff/base/text.hpp"
#include "skiff/pki/certificate.hpp"
#include "skiff/pki/kdf.hpp"
#include "skiff/process/start_error.hpp"
#include "skiff/process/tokens.hpp"
#include "skiff/registry/direct_client.hpp"

namespace skiff::membership {
namespace {

constexpr const char* kProofField = "skiff-proof";
// Join tokens need an expiration. This one fits in a Duration from any plausible time.
constexpr WallTime kSharedTokenExpiry{std::chrono::sys_days{std::chrono::year(2200) / 1 / 1}};

// The bootstrap token's ID, which has six characters.
std::string shared_token_id(JoinRole role) {
  return role == JoinRole::server ? "server" : "agents";
}

struct DerivedToken {
  JoinToken token;
  std::string proof;
};

DerivedToken derive_token(const std::string& key, const std::string& cluster_id, JoinRole role) {
  constexpr std::string_view kAlphabet = "abcdefghijklmnopqrstuvwxyz012345";
  constexpr std::size_t kLength = 16;
  DerivedToken out;
  out.token.cluster_id = cluster_id;
  out.token.id = shared_token_id(role);
  for (const char byte : pki::hmac(key, "token for " + out.token.id).substr(0, kLength)) {
    out.token.secret += kAlphabet[static_cast<unsigned char>(byte) % kAlphabet.size()];
  }
  out.proof = pki::to_hex(pki::hmac(key, "proof for " + out.token.id));
  return out;
}

Task<std::string> derive_cluster_key(Env env, std::string secret, std::string cluster_id) {
  const auto derive = [&] { return pki::derive_key(secret, "skiff join " + cluster_id); };
  co_return co_await env.blocking->run(derive);
}

registry::Target shared_token_target(JoinRole role) {
  return {api::find_resource("", "v1", "secrets"), "kube-system",
          "bootstrap-token-" + shared_token_id(role), ""};
}

// Returns "" if the cluster has no pre-shared token for `role`.
std::string stored_proof(registry::Registry& registry, JoinRole role) {
  const auto item = registry.get(shared_token_target(role));
  if (!item) return "";
  const api::Ptr<api::corev1::Secret> secret(registry::object_of(*item));
  const auto proof = base64_decode(secret->data()[kProofField]);
  return proof ? *proof : "";
}

struct SharedToken {
  std::string secret;
  std::string cluster_id;  // "": any CA for which the server proves that it knows the secret
};

std::optional<SharedToken> parse_shared_token(std::string_view text) {
  constexpr std::string_view kMarker = "::shared:";
  constexpr std::size_t kHashLength = 64;
  if (process::is_shared_token(text)) return SharedToken{std::string(text), ""};
  if (!text.starts_with(process::kTokenPrefix)) return std::nullopt;
  text.remove_prefix(process::kTokenPrefix.size());
  if (text.find_first_not_of("0123456789abcdef") != kHashLength ||
      !text.substr(kHashLength).starts_with(kMarker)) {
    return std::nullopt;
  }
  const std::string_view secret = text.substr(kHashLength + kMarker.size());
  if (!process::is_shared_token(secret)) return std::nullopt;
  return SharedToken{std::string(secret), std::string(text.substr(0, kHashLength))};
}

Task<Result<std::string>> verify_proofs(Env env, std::string server, SharedToken token,
                                        JoinRole role) {
  const std::string context = "cannot join at " + server;
  auto fetching = request_unverified(env, server, SharedTokens::kPath);
  SKIFF_CO_TRY(const api::Value proofs, co_await std::move(fetching));
  std::string ca_pem = proofs["ca"].as_string();
  if (!token.cluster_id.empty()) {
    // After a CA rotation, the proofs are for a newer CA than the token's.
    SKIFF_CO_TRY(const api::Value verified, co_await request_ca(env, server, token.cluster_id));
    ca_pem = verified["ca"].as_string();
  }
  const auto ca = pki::Certificate::from_pem(ca_pem);
  if (!ca) co_return annotate(ca.error(), context);
  Task<std::string> deriving = derive_cluster_key(env, token.secret, ca->fingerprint());
  const std::string key = co_await std::move(deriving);
  for (const JoinRole offered : {JoinRole::server, JoinRole::agent}) {
    const DerivedToken derived = derive_token(key, ca->fingerprint(), offered);
    if (!pki::constant_time_equal(derived.proof, proofs[derived.token.id].as_string())) continue;
    if (offered == JoinRole::server || role == JoinRole::agent) co_return derived.token.to_string();
    co_return Error{Code::unauthorized, context + ": this token admits only agents"};
  }
  co_return Error{Code::unauthorized,
                  context +
                      ": the server did not prove that it knows this token; compare --token "
                      "with --token or --agent-token of the first server"};
}

}  // namespace

std::string pin_shared_token(const std::string& secret, const std::string& cluster_id) {
  return std::string(process::kTokenPrefix) + cluster_id + "::shared:" + secret;
}

Task<Result<std::string>> resolve_join_token(Env env, std::vector<std::string> servers,
                                             std::string token, JoinRole role,
                                             process::JoinWait* wait) {
  const std::optional<SharedToken> shared = parse_shared_token(token);
  if (!shared) co_return token;
  for (std::size_t attempt = 0;; ++attempt) {
    auto verifying = verify_proofs(env, servers[attempt % servers.size()], *shared, role);
    Result<std::string> resolved = co_await std::move(verifying);
    const Code code = resolved ? Code::internal : resolved.error().code;
    if (code != Code::unavailable && code != Code::timeout && code != Code::too_many_requests) {
      co_return resolved;
    }
    wait->report_unreachable(servers[attempt % servers.size()], resolved.error());
    if (attempt < servers.size())
      log::warn("membership", "waiting for the server", {{"error", resolved.error()}});
    co_await env.clock->sleep_for(1s);
  }
}

SharedTokens::SharedTokens(Env env, const process::ServerOptions& options,
                           registry::Registry& registry, std::string ca_pem, std::string cluster_id)
    : env_(env),
      options_(options),
      registry_(registry),
      ca_pem_(std::move(ca_pem)),
      cluster_id_(std::move(cluster_id)) {}

Task<Result<void>> SharedTokens::store_token(JoinRole role, std::string secret) {
  registry::WriteContext context;
  context.user = std::make_shared<registry::User>(registry::master_user("system:apiserver"));
  registry::Target target = shared_token_target(role);
  if (!process::is_shared_token(secret)) {
    if (stored_proof(registry_, role).empty()) co_return Result<void>();
    api::DeleteOptions options;
    SKIFF_CO_CHECK(co_await registry_.remove(std::move(target), std::move(options), context));
    co_return Result<void>();
  }
  Task<std::string> deriving = derive_cluster_key(env_, secret, cluster_id_);
  const std::string key = co_await std::move(deriving);
  const DerivedToken derived = derive_token(key, cluster_id_, role);
  if (stored_proof(registry_, role) == derived.proof) co_return Result<void>();
  api::Value document = token_secret(derived.token, kSharedTokenExpiry, "pre-shared token", role);
  api::edit<api::corev1::Secret>(document).data().set(kProofField, base64_encode(derived.proof));
  if (registry_.get(target)) {
    SKIFF_CO_CHECK(co_await registry_.update(std::move(target), std::move(document), context));
  } else {
    target.name.clear();
    SKIFF_CO_CHECK(co_await registry_.create(std::move(target), std::move(document), context));
  }
  co_return Result<void>();
}

Task<void> SharedTokens::reconcile() {
  if (options_.server.empty() && !options_.token.empty() &&
      !process::is_shared_token(options_.token)) {
    log::warn("membership",
              "--token cannot be used to join: a pre-shared token has at least 16 characters "
              "and does not start with skiff10::");
  }
  for (const JoinRole role : {JoinRole::server, JoinRole::agent}) {
    const std::string secret = role == JoinRole::server ? options_.token : options_.agent_token;
    while (options_.server.empty()) {
      Task<Result<void>> storing = store_token(role, secret);
      const Result<void> stored = co_await std::move(storing);
      if (stored) break;
      log::warn("membership", "failed to store a pre-shared token; retrying",
                {{"error", stored.error()}});
      co_await env_.clock->sleep_for(10s);
    }
  }
  reconciled_ = true;
}

Task<void> SharedTokens::handle(http::Request request, http::Exchange& exchange) {
  if (request.path != kPath || request.method != http::Method::get) {
    exchange.respond(apiserver::status_response({Code::not_found, "unknown skiff API path"}));
    co_return;
  }
  if (!reconciled_) {
    exchange.respond(apiserver::status_response(unavailable("the server is starting")));
    co_return;
  }
  api::Value out = api::Value::object({{"ca", ca_pem_}});
  for (const JoinRole role : {JoinRole::server, JoinRole::agent}) {
    out.set(shared_token_id(role), stored_proof(registry_, role));
  }
  http::Buffers body;
  body.emplace_back(api::to_json(out) + "\n");
  exchange.respond(http::Response::make(200, "application/json", std::move(body)));
}

}  // namespace skiff::membership
