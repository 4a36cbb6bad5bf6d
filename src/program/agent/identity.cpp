#include "skiff/program/agent/identity.hpp"

#include <algorithm>

#include "certificate_requests.hpp"
#include "kubeconfig_connection.hpp"
#include "skiff/api/client/kubeconfig.hpp"
#include "skiff/api/views/clientcmd.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/lib/pki/renewal.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/daemon/settings.hpp"
#include "skiff/program/joining/shared_token.hpp"

namespace skiff::agent {
namespace {

using api::Value;

std::string pki_dir(const daemon::NodeOptions& options) { return options.data_dir + "/pki"; }
std::string settings_file(const daemon::NodeOptions& options) {
  return options.data_dir + "/agent.json";
}

// The node's name is bound to this key, so the key is saved before its first use and never changes.
Result<pki::PrivateKey> load_or_create_node_key(const Env& env,
                                                const daemon::NodeOptions& options) {
  const std::string path = pki_dir(options) + "/node.key";
  const Result<std::string> pem = files::read(path);
  if (!pem && pem.error().code != Code::not_found) return pem.error();
  if (pem) {
    Result<pki::PrivateKey> stored = pki::PrivateKey::from_pem(*pem);
    if (stored) return stored;
    log::warn("agent", "replacing the unusable node key", {{"error", stored.error()}});
  }
  const pki::PrivateKey key = pki::PrivateKey::generate(*env.random);
  SKIFF_CHECK(daemon::write_protected(path, key.to_pem()));
  return key;
}

Task<Result<pki::KeyPair>> certify_node_key(Env env, client::Client* client,
                                            daemon::NodeOptions options) {
  SKIFF_CO_TRY(const pki::PrivateKey key, load_or_create_node_key(env, options));
  co_return co_await request_client_certificate(env, client, options.node_name, key);
}

// `refusal` is the error of the attempt with the token; it explains how to release the name.
Task<Result<pki::KeyPair>> certify_imported_node(Env env, client::ClusterAccess access,
                                                 daemon::NodeOptions options, Error refusal) {
  const auto imported = pki::load_key_pair(pki_dir(options), daemon::kImportedNodePair);
  if (!imported && imported.error().code == Code::not_found) co_return refusal;
  Result<pki::KeyPair> pair = imported;
  if (imported) {
    access.token.clear();
    access.tls.identity = {imported->certificate_pem, imported->key_pem};
    client::HttpClient client(env, std::move(access));
    pair = co_await certify_node_key(env, &client, options);
  }
  if (pair) co_return pair;
  refusal.message += "; the certificate from before the import failed: " + pair.error().message;
  co_return refusal;
}

// An address may be refused because another machine has it too, as happens behind NAT. The API
// server verifies kubelets by name, so a certificate without addresses still works.
Task<Result<pki::KeyPair>> certify_kubelet(Env env, client::Client* client,
                                           daemon::NodeOptions options) {
  std::vector<std::string> addresses = certified_addresses(options);
  auto pair = co_await request_serving_certificate(env, client, options.node_name, addresses);
  if (pair || pair.error().code != Code::forbidden || addresses.empty()) co_return pair;
  log::warn("agent", "requesting a kubelet serving certificate without IP addresses",
            {{"reason", pair.error()}});
  addresses.clear();
  co_return co_await request_serving_certificate(env, client, options.node_name, addresses);
}

// Whether or not it has expired.
bool is_issued_by(const std::string& certificate_pem, const std::string& ca_pem) {
  const auto certificate = pki::Certificate::from_pem(certificate_pem);
  return certificate && pki::verify_chain(certificate_pem, ca_pem, certificate->not_after() - 1s);
}

// The signing CA is the first in `ca_pem`.
bool is_from_signing_ca(const pki::KeyPair& pair, const std::string& ca_pem) {
  const auto signer = pki::Certificate::from_pem(ca_pem);
  return signer && is_issued_by(pair.certificate_pem, pki::authority_versions(*signer, ca_pem));
}

// A certificate is due at once if it is unreadable or not from the signing CA.
WallTime renewal_time(const pki::KeyPair& pair, const std::string& ca_pem) {
  if (!is_from_signing_ca(pair, ca_pem)) return {};
  return pki::Certificate::from_pem(pair.certificate_pem)->renew_at();
}

// A server that is restored from before a CA rotation accepts only the client certificate from
// before it. Keeps that one when it is about to be replaced. If the cluster has gone back to its
// CA, puts it into `identity` and returns true.
bool keep_or_use_former_certificate(const daemon::NodeOptions& options, NodeIdentity& identity) {
  if (is_from_signing_ca(identity.client, identity.ca_pem)) return false;
  const std::string path = pki_dir(options) + "/node-former.crt";
  if (is_issued_by(identity.client.certificate_pem, identity.ca_pem)) {
    if (const auto saved = daemon::write_protected(path, identity.client.certificate_pem); !saved)
      log::warn("agent", "failed to keep the former certificate", {{"error", saved.error()}});
    return false;
  }
  std::string former = files::read_or_empty(path);
  if (!is_issued_by(former, identity.ca_pem)) return false;
  identity.client.certificate_pem = std::move(former);
  return true;
}

Result<void> read_credentials(const std::string& directory, NodeIdentity& out) {
  SKIFF_TRY(out.client, pki::load_key_pair(directory, "node"));
  SKIFF_TRY(out.ca_pem, files::read(directory + "/ca.crt"));
  const auto ca = pki::Certificate::from_pem(out.ca_pem);
  return ca ? Result<void>() : annotate(ca.error(), directory + "/ca.crt");
}

Result<std::string> ca_in_kubeconfig(const daemon::NodeOptions& options) {
  SKIFF_TRY(const Value config, client::read_kubeconfig_file(options.kubeconfig()));
  const auto cluster = api::clientcmdv1::Config(config).clusters()[0].cluster();
  return base64_decode(cluster.certificate_authority_data());
}

// The kubeconfig is replaced atomically, so it is complete even after an interrupted renewal.
Result<void> restore_credentials(const daemon::NodeOptions& options) {
  SKIFF_TRY(const Value config, client::read_kubeconfig_file(options.kubeconfig()));
  const auto user = api::clientcmdv1::Config(config).users()[0].user();
  pki::KeyPair pair;
  SKIFF_TRY(pair.certificate_pem, base64_decode(user.client_certificate_data()));
  SKIFF_TRY(pair.key_pem, base64_decode(user.client_key_data()));
  SKIFF_TRY(const std::string ca, ca_in_kubeconfig(options));
  SKIFF_TRY(const auto certificate, pki::Certificate::from_pem(pair.certificate_pem));
  SKIFF_CHECK(pki::PrivateKey::from_pem(pair.key_pem));
  if (certificate.subject().common_name != node_user(options.node_name))
    return invalid("not this node's");
  SKIFF_CHECK(daemon::write_protected(pki_dir(options) + "/ca.crt", ca));
  return daemon::write_protected_pair(pki_dir(options), "node", pair);
}

// For a node whose certificate expired while it was offline. Its private key still proves its
// identity and obtains a one-hour certificate, which is used for normal renewal.
Task<Result<pki::KeyPair>> renew_expired(Env env, std::string server, NodeIdentity old) {
  SKIFF_CO_TRY(const auto key, pki::PrivateKey::from_pem(old.client.key_pem));
  SKIFF_CO_TRY(const auto certificate, pki::Certificate::from_pem(old.client.certificate_pem));
  http::Client client(env, {.tls = {.ca_pem = old.ca_pem, .server_name = kServerName}});
  http::ClientRequest request{.method = http::Method::post,
                              .url = server + "/skiff/v1/node-certificate"};
  http::allow_proxy(request);
  request.headers.add("Content-Type", "application/json");
  request.body = api::record_json(joining::CertificateRenewal{
      old.client.certificate_pem, pki::make_signing_request(key, certificate.subject())});
  SKIFF_CO_TRY(const auto response, co_await client.request(std::move(request)));
  if (response.status != 200) {
    co_return annotate(client::error_from_response(response.status, response.body),
                       "failed to renew the expired node certificate");
  }
  SKIFF_CO_TRY(const auto document, api::parse_record<joining::CertificateRenewal>(response.body));
  log::info("agent", "renewed the expired node certificate");
  co_return pki::KeyPair{document.certificate, old.client.key_pem};
}

}  // namespace

WallTime NodeIdentity::renew_at() const {
  return std::min(renewal_time(client, ca_pem), renewal_time(serving, ca_pem));
}

bool NodeIdentity::valid_at(WallTime when) const {
  const auto certificate = pki::Certificate::from_pem(client.certificate_pem);
  return certificate && certificate->not_before() <= when && when < certificate->not_after();
}

bool NodeIdentity::has_addresses(const daemon::NodeOptions& options) const {
  return covers_node_addresses(serving, options);
}

client::ClusterAccess NodeIdentity::access(const std::string& server) const {
  client::ClusterAccess out;
  out.server = server;
  out.tls.ca_pem = ca_pem;
  out.tls.server_name = kServerName;
  out.tls.identity = {client.certificate_pem, client.key_pem};
  return out;
}

Result<NodeIdentity> load_node_identity(const daemon::NodeOptions& options) {
  const std::string directory = pki_dir(options);
  if (cmdutil::path_exists(directory + "/ca.key")) {
    return Error{Code::conflict, options.data_dir +
                                     " is the data directory of a server: start the agent with "
                                     "another --data-dir"};
  }
  if (has_joined_with_kubeconfig(options.data_dir)) {
    return Error{Code::conflict, options.data_dir +
                                     " belongs to a node that joined with --kubeconfig: use that "
                                     "flag, or another --data-dir"};
  }
  NodeIdentity out;
  Result<void> read = read_credentials(directory, out);
  // Removing the whole directory is how an administrator resets the node's identity.
  if (!read && cmdutil::path_exists(directory) && restore_credentials(options)) {
    log::warn("agent", "restored the node's credentials from its kubeconfig",
              {{"error", read.error()}});
    read = read_credentials(directory, out);
  }
  if (!read && !cmdutil::path_exists(directory + "/node.crt")) {  // node.key may exist
    return Error{Code::not_found, "this node has not joined a cluster"};
  }
  if (!read && read.error().code == Code::not_found) return read.error();
  if (!read) return invalid(read.error().message + "; set --token to join again");
  if (auto settings = api::read_json_file(settings_file(options))) out.settings = *settings;
  SKIFF_TRY(const auto certificate, pki::Certificate::from_pem(out.client.certificate_pem));
  if (certificate.subject().common_name != node_user(options.node_name)) {
    return Error{Code::conflict, options.data_dir + " belongs to the node " +
                                     certificate.subject().common_name.substr(12) +
                                     "; use that name as --node-name, or use another --data-dir"};
  }
  // A missing certificate is requested again.
  if (auto serving = pki::load_key_pair(directory, "kubelet")) out.serving = std::move(*serving);
  return out;
}

Result<std::string> token_for_joining(const daemon::NodeOptions& options,
                                      const std::string& token) {
  const std::string directory = pki_dir(options);
  const bool joined =
      cmdutil::path_exists(directory + "/ca.crt") || cmdutil::path_exists(directory + "/node.crt");
  if (!joined || !daemon::is_shared_token(token)) return token;
  for (const Result<std::string>& pem :
       {files::read(directory + "/ca.crt"), ca_in_kubeconfig(options)}) {
    const Result<std::string> ca_id = pem ? pki::authority_id(*pem) : pem.error();
    if (ca_id) return joining::pin_shared_token(token, *ca_id);
  }
  return invalid(directory +
                 "/ca.crt is unusable, and a pre-shared secret alone does not identify the "
                 "cluster that this node has joined; use a token that starts with skiff10::, or "
                 "remove " +
                 directory);
}

void save_node_certificates(const daemon::NodeOptions& options, NodeIdentity& identity) {
  Result<void> saved = daemon::write_protected_pair(pki_dir(options), "node", identity.client);
  if (saved) saved = daemon::write_protected_pair(pki_dir(options), "kubelet", identity.serving);
  if (!saved && identity.saved) {
    log::error("agent", "failed to save the node's certificates; retrying",
               {{"error", saved.error()}});
  }
  identity.saved = saved.has_value();
}

Result<void> save_node_settings(const daemon::NodeOptions& options, const Value& settings) {
  return daemon::write_protected(settings_file(options), api::to_json(settings));
}

Task<Result<NodeIdentity>> renew_node_identity(Env env, daemon::NodeOptions options,
                                               std::string server, NodeIdentity old, bool all) {
  const WallTime now = env.clock->wall();
  if (keep_or_use_former_certificate(options, old)) all = true;
  if (!old.valid_at(now)) {
    SKIFF_CO_TRY(old.client, co_await renew_expired(env, server, old));
    all = true;
  }
  client::HttpClient client(env, old.access(server));
  NodeIdentity out = old;
  if (all || renewal_time(old.client, old.ca_pem) <= now) {
    SKIFF_CO_TRY(out.client, co_await certify_node_key(env, &client, options));
    // In case the next request fails. An error is reported below.
    (void)daemon::write_protected_pair(pki_dir(options), "node", out.client);
  }
  if (all || renewal_time(old.serving, old.ca_pem) <= now ||
      !covers_node_addresses(old.serving, options)) {
    SKIFF_CO_TRY(out.serving, co_await certify_kubelet(env, &client, options));
  }
  // A full or read-only disk must not let the certificates expire.
  save_node_certificates(options, out);
  co_return out;
}

Task<Result<NodeIdentity>> join_as_node(Env env, daemon::NodeOptions options, std::string server,
                                        std::string join_token, joining::ServerInfo server_info) {
  SKIFF_CO_TRY(const joining::JoinToken token, joining::JoinToken::parse(join_token));
  NodeIdentity out;
  out.ca_pem = server_info.ca;
  out.settings = server_info.settings;
  client::ClusterAccess access = out.access(server);
  access.tls.identity = {};
  access.token = token.id + "." + token.secret;
  client::HttpClient client(env, access);
  auto pair = co_await certify_node_key(env, &client, options);
  if (!pair && pair.error().code == Code::forbidden) {
    pair = co_await certify_imported_node(env, access, options, pair.error());
  }
  if (!pair && pair.error().code == Code::unauthorized) {
    co_return Error{Code::unauthorized,
                    "cannot join: the token is unknown or has expired; create a new one with skiff "
                    "token create --agent"};
  }
  if (!pair) co_return annotate(pair.error(), "cannot join");
  out.client = std::move(*pair);
  const std::string directory = pki_dir(options);
  SKIFF_CO_CHECK(daemon::write_protected(directory + "/ca.crt", out.ca_pem));
  SKIFF_CO_CHECK(save_node_settings(options, out.settings));
  SKIFF_CO_CHECK(daemon::write_protected_pair(directory, "node", out.client));
  co_return co_await renew_node_identity(env, options, server, std::move(out), false);
}

}  // namespace skiff::agent
