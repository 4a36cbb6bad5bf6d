#include "skiff/program/membership/shared_tokens.hpp"

#include <fmt/format.h>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/settings.hpp"
#include "skiff/program/joining/shared_token.hpp"

namespace skiff::membership {
namespace {

using joining::JoinRole;

constexpr const char* kSecretField = "skiff-secret";
constexpr const char* kSaltField = "skiff-salt";
constexpr const char* kKeyField = "skiff-key";  // too slow to derive for each request
// Join tokens need an expiration. This one fits in a Duration from any plausible time.
constexpr WallTime kSharedTokenExpiry{std::chrono::sys_days{std::chrono::year(2200) / 1 / 1}};

client::Ref shared_token_ref(JoinRole role) {
  return client::resources::kSecrets.at("kube-system",
                                        "bootstrap-token-" + joining::shared_token_id(role));
}

client::Ref shared_token_record(JoinRole role) {
  return client::resources::kConfigMaps.at(
      "kube-system", std::string(kSharedTokenRecordPrefix) + joining::shared_token_id(role));
}

// Returns "" if the cluster has no pre-shared token for `role`.
std::string stored_field(const registry::Registry& registry, JoinRole role, const char* field) {
  const client::Ref ref = shared_token_ref(role);
  const auto item = registry.get({api::find_resource("", "v1", "secrets"), ref.ns, ref.name, ""});
  return item ? joining::token_field(registry::object_of(*item)->root(), field) : "";
}

// Returns null if the object does not exist.
Task<Result<api::ObjectPtr>> get_if_present(client::Client* client, client::Ref ref) {
  const Result<api::ObjectPtr> found = co_await client->get(ref);
  if (!found && found.error().code == Code::not_found) co_return api::ObjectPtr();
  co_return found;
}

// Fails unless the stored Secret is still `replaced`, which is null if there was none.
Task<Result<void>> write_shared_token(Env env, client::Client* client, JoinRole role,
                                      std::string secret, api::ObjectPtr replaced) {
  const client::Ref other_ref = shared_token_ref(joining::other_role(role));
  SKIFF_CO_TRY(const api::ObjectPtr other, co_await get_if_present(client, other_ref));
  if (!daemon::is_shared_token(secret) ||
      (other && joining::token_field(other->root(), kSecretField) == secret)) {
    co_return bad_request(
        "a pre-shared token must have at least 16 characters, must not start with skiff10::, and "
        "must differ for servers and agents");
  }
  const std::string salt = env.random->uuid();
  SKIFF_CO_TRY(const std::string key, co_await joining::derive_cluster_key(env, secret, salt));
  api::Value document = joining::token_secret(joining::derive_token(key, "", role).token,
                                              kSharedTokenExpiry, "pre-shared token", role);
  const auto edit = api::edit<api::corev1::Secret>(document);
  edit.data().set(kSecretField, base64_encode(secret));
  edit.data().set(kSaltField, base64_encode(salt));
  edit.data().set(kKeyField, base64_encode(key));
  client::Ref ref = shared_token_ref(role);
  if (replaced) {
    edit.metadata().set_resource_version(
        api::corev1::Secret(replaced->root()).metadata().resource_version());
    SKIFF_CO_CHECK(co_await client->update(ref, std::move(document)));
  } else {
    ref.name.clear();
    SKIFF_CO_CHECK(co_await client->create(ref, std::move(document)));
  }
  co_return Result<void>();
}

Task<Result<void>> record_shared_token(client::Client* client, JoinRole role) {
  client::Ref ref = shared_token_record(role);
  api::Value record = api::Document<api::corev1::ConfigMap>().release();
  api::edit<api::corev1::ConfigMap>(record).metadata().set_name(ref.name);
  ref.name.clear();
  co_return ignore_error(Code::already_exists, co_await client->create(ref, std::move(record)));
}

}  // namespace

Task<Result<void>> rotate_shared_token(Env env, client::Client* client, JoinRole role,
                                       std::string secret) {
  const client::Ref ref = shared_token_ref(role);
  SKIFF_CO_TRY(const api::ObjectPtr current, co_await get_if_present(client, ref));
  const Result<void> written = co_await write_shared_token(env, client, role, secret, current);
  if (!written) {
    if (written.error().code != Code::already_exists) co_return written;
    // A server stores its first token after it has become ready.
    SKIFF_CO_TRY(const api::ObjectPtr first, co_await client->get(ref));
    SKIFF_CO_CHECK(co_await write_shared_token(env, client, role, secret, first));
  }
  co_return co_await record_shared_token(client, role);
}

SharedTokens::SharedTokens(Env env, std::string server_name, const JoinOptions& options,
                           registry::Registry& registry, std::string ca_pem, std::string cluster_id)
    : env_(env),
      server_name_(std::move(server_name)),
      options_(options),
      registry_(registry),
      ca_pem_(std::move(ca_pem)),
      cluster_id_(std::move(cluster_id)) {}

Task<Result<void>> SharedTokens::store_first_token(JoinRole role) {
  const std::string secret = role == JoinRole::server ? options_.token : options_.agent_token;
  // With --server, --token is what this server presents. It must not open the cluster to others.
  const bool presented = role == JoinRole::server && !options_.server.empty();
  if (presented || !daemon::is_shared_token(secret)) co_return Result<void>();
  registry::DirectClient client(registry_, registry::master_user("system:apiserver"));
  const client::Ref ref = shared_token_ref(role);
  const client::Ref record = shared_token_record(role);
  SKIFF_CO_TRY(const api::ObjectPtr current, co_await get_if_present(&client, ref));
  SKIFF_CO_TRY(const api::ObjectPtr recorded, co_await get_if_present(&client, record));
  if (recorded) co_return Result<void>();
  if (!current) {
    SKIFF_CO_CHECK(co_await write_shared_token(env_, &client, role, secret, nullptr));
  }
  co_return co_await record_shared_token(&client, role);
}

Task<void> SharedTokens::initialize() {
  // A server that joins must find the agents' token in place.
  for (const JoinRole role : {JoinRole::agent, JoinRole::server}) {
    for (Backoff backoff(200ms, 10s);;) {
      const Result<void> stored = co_await store_first_token(role);
      if (stored) break;
      log::warn("membership", "failed to store a pre-shared token", {{"error", stored.error()}});
      if (stored.error().code == Code::bad_request) break;
      co_await env_.clock->sleep_for(backoff.next());
    }
  }
  initialized_ = true;
  cmdutil::StatusWarnings warnings;
  append_warnings(warnings);
  for (const auto& [what, advice] : warnings) log::warn("membership", what, {{"advice", advice}});
}

void SharedTokens::append_warnings(cmdutil::StatusWarnings& warnings) const {
  if (!initialized_) return;
  for (const JoinRole role : {JoinRole::server, JoinRole::agent}) {
    const bool agent = role == JoinRole::agent;
    const std::string& flag = agent ? options_.agent_token : options_.token;
    const std::optional<joining::SharedToken> shared = joining::parse_shared_token(flag);
    if (flag.empty() || (!options_.server.empty() && joining::JoinToken::parse(flag))) continue;
    if (shared && shared->secret == stored_field(registry_, role, kSecretField)) continue;
    const std::string what = fmt::format(
        "--{}token of server {} is not the cluster's pre-shared token, and has no effect",
        agent ? "agent-" : "", server_name_);
    const std::string advice = fmt::format(
        "correct or remove the setting and restart that server, or change the cluster's token with "
        "skiff token rotate{} --new-token SECRET, which needs at least 16 characters",
        agent ? " --agent" : "");
    warnings.push_back({what, advice});
  }
}

Task<void> SharedTokens::handle(http::Request request, http::Exchange& exchange) {
  if (request.path != joining::kTokenProofsPath || request.method != http::Method::get) {
    exchange.respond(apiserver::status_response({Code::not_found, "unknown skiff API path"}));
    co_return;
  }
  Result<void> current = unavailable("the server is starting");
  if (initialized_) current = co_await registry_.catch_up();  // a token may just have been rotated
  if (!current) {
    exchange.respond(apiserver::status_response(current.error()));
    co_return;
  }
  joining::TokenProofs out{ca_pem_};
  for (const JoinRole role : {JoinRole::server, JoinRole::agent}) {
    const std::string key = stored_field(registry_, role, kKeyField);
    if (key.empty()) continue;
    out.of(role) = joining::TokenProof{stored_field(registry_, role, kSaltField),
                                       joining::derive_token(key, cluster_id_, role).proof};
  }
  exchange.respond(http::Response::json(200, api::record_json(out) + "\n"));
}

}  // namespace skiff::membership
