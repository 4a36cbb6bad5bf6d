#include "skiff/program/membership/join.hpp"

#include "skiff/api/client/http_client.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/pki/renewal.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/daemon/version.hpp"
#include "skiff/program/joining/credentials.hpp"
#include "skiff/program/joining/shared_token.hpp"
#include "skiff/program/joining/token.hpp"
#include "skiff/program/membership/cluster_pki.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "skiff/storage/store/cluster_version.hpp"
#include "startup_retry.hpp"

namespace skiff::membership {
namespace {

// Servers join one at a time, and the outcome of a write may be unknown. The request is idempotent.
Task<Result<api::Value>> send_join_request(Env env, std::string ca_pem,
                                           http::ClientRequest request) {
  for (StartupRetry retry(*env.clock, "join the cluster", 60s);;) {
    auto response = co_await joining::request_verified(env, ca_pem, request);
    const bool transient = !response && (response.error().code == Code::unavailable ||
                                         has_cause(response.error(), kMembershipChangeInProgress));
    if (!transient) co_return response;
    SKIFF_CO_CHECK(co_await retry.wait(response.error()));
  }
}

// Fetches the CA certificate and verifies it against the token's hash.
Task<Result<std::string>> fetch_ca(Env env, std::string server, joining::JoinToken token) {
  SKIFF_CO_TRY(const joining::ServerInfo response,
               co_await joining::request_ca(env, server, token.cluster_id));
  // Report clock skew explicitly instead of as a certificate validity error.
  const auto theirs = parse_clamped_time(response.time);
  if (theirs) {
    SKIFF_CO_CHECK(annotate(joining::check_clocks(env.clock->wall(), *theirs), "cannot join"));
  }
  co_return response.ca;
}

Result<void> save_keys(const std::string& data_dir, const JoinResponse& response,
                       const joining::JoinToken& token, const Encryption& encryption) {
  const std::string directory = data_dir + "/pki";
  const pki::KeyPair ca{response.ca, response.ca_key};
  SKIFF_TRY(const auto cluster_ca, pki::CertificateAuthority::load(ca));
  const std::string trusted = pki::authority_versions(cluster_ca.certificate(), response.ca) +
                              response.files["ca-trust.crt"].as_string();
  if (!joining::find_certificate(trusted, token.cluster_id)) {
    return Error{Code::unauthorized, "cannot join: the server returned a different CA"};
  }
  const std::string& account_key = response.service_account_key;
  SKIFF_CHECK(pki::PrivateKey::from_pem(account_key));
  const std::string& root_keys = response.encryption_keys;
  if (!root_keys.empty() && encryption.source() == Encryption::Source::generated) {
    SKIFF_TRY(const auto keys, pki::EncryptionKeys::parse(root_keys));
    SKIFF_CHECK(encryption.add_root_keys(keys));
  }
  SKIFF_CHECK(daemon::write_protected(directory + "/service-account.key", account_key));
  SKIFF_CHECK(import_trust_files(directory, response.files));
  return daemon::write_protected_pair(directory, "ca", ca);
}

}  // namespace

Result<void> check_settings(const api::Value& mine, const api::Value& cluster) {
  for (const api::Member& m : cluster.members()) {
    const std::string flag{std::string_view(m.name)};
    const auto& here = mine[flag].as_string();
    if (here == m.value.as_string()) continue;
    // An IPv6 range has several spellings.
    const auto ranges = netlink::Ranges::parse(here);
    const auto theirs = netlink::Ranges::parse(m.value.as_string());
    if (ranges && theirs && *ranges == *theirs) continue;
    return Error{Code::conflict, "this cluster was started with --" + flag + " " +
                                     m.value.as_string() + ", and this server has " + here +
                                     "; use the cluster's value"};
  }
  return {};
}

Task<Result<void>> join_cluster(Env env, const daemon::NodeOptions* node, const Options* options,
                                std::string id) {
  SKIFF_CO_TRY(const joining::JoinToken token, joining::JoinToken::parse(options->join.token));
  SKIFF_CO_TRY(const std::string ca, co_await fetch_ca(env, options->join.server, token));
  JoinRequest body{.token = token.id + "." + token.secret,
                   .name = node->node_name,
                   .id = id,
                   .address = node->own_url(),
                   .version = daemon::kubernetes_version(),
                   .time = format_time(env.clock->wall()),
                   .cluster_versions = ClusterVersions::supported().to_string(),
                   .settings = node->shared_settings()};
  SKIFF_CO_TRY(const auto encryption, Encryption::open(env, options->encryption));
  body.root_keys = encryption->root_keys().ids();
  body.own_root_keys = encryption->source() != Encryption::Source::generated;
  http::ClientRequest request;
  request.method = http::Method::post;
  request.url = options->join.server + "/skiff/v1/join";
  request.headers.add("Content-Type", "application/json");
  request.body = api::record_json(body);
  SKIFF_CO_TRY(const api::Value document, co_await send_join_request(env, ca, std::move(request)));
  SKIFF_CO_TRY(const auto response, api::decode_record<JoinResponse>(document));
  co_return co_await env.blocking->run(
      [&] { return save_keys(node->data_dir, response, token, *encryption); });
}

Task<Result<std::string>> resolve_server_token(Env env, const daemon::NodeOptions* node,
                                               const Options* options) {
  if (options->join.token.empty()) {
    co_return bad_request(
        "--token is required to join; run skiff token create on an existing server");
  }
  daemon::JoinWait wait(node->data_dir);
  co_return co_await joining::resolve_join_token(env, {options->join.server}, options->join.token,
                                                 joining::JoinRole::server, &wait);
}

}  // namespace skiff::membership
