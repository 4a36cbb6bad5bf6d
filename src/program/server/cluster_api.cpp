#include "skiff/program/server/cluster_api.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <set>

#include "server_warnings.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/controlplane/apiserver/node_bindings.hpp"
#include "skiff/lib/base/loop_latency.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/lib/pki/trust_store.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/program/joining/readiness.hpp"
#include "skiff/program/joining/token.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/cluster_pki.hpp"
#include "skiff/program/membership/cluster_version.hpp"
#include "skiff/program/membership/join.hpp"
#include "skiff/program/membership/key_files.hpp"
#include "skiff/program/membership/membership.hpp"
#include "skiff/storage/raft/http_network.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::server {
namespace {

// Flags and files of each server that affect the whole cluster. They are changed one server at a
// time, so a difference is a warning and not an error.

std::set<std::string> differing_settings(const api::Value& mine, const api::Value& theirs) {
  std::set<std::string> names;
  for (const api::Value* settings : {&mine, &theirs}) {
    for (const api::Member& setting : settings->members()) {
      const std::string name{std::string_view(setting.name)};
      if (mine[name] != theirs[name]) names.insert(name);
    }
  }
  return names;
}

// Maps the name of each flag or file to its value or its public fingerprint.
api::Value common_settings(const daemon::NodeOptions& options, const std::string& feature_gates,
                           const membership::Identity& identity) {
  api::Value out = options.shared_settings();
  // The leader creates or removes their objects.
  for (const char* component : {"servicelb", "local-storage"}) {
    out.set(fmt::format("disable {}", component), options.disabled(component));
  }
  out.set("feature-gates", feature_gates);
  out.set("pki/ca.crt", identity.cluster_id);
  if (const auto key = pki::PrivateKey::from_pem(identity.service_account_key_pem)) {
    out.set("pki/service-account.key", key->public_key().id());
  }
  return out;
}

// Adds a warning to `status` for each of its healthy servers whose "settings" differ from its own,
// and their current warnings and problems with keys, snapshots and webhooks.
Task<void> check_peers(Env env, std::string own_name, const membership::Identity* identity,
                       cmdutil::ClusterStatus* status) {
  for (const cmdutil::ServerStatus& server : status->servers) {
    if (server.name == own_name || !server.healthy) continue;
    const auto theirs = co_await membership::peer_status(env, identity, server.address, 2s);
    if (!theirs || theirs->settings.is_null()) continue;
    merge_warnings(status->warnings, theirs->warnings);
    std::ranges::copy(theirs->key_troubles, std::back_inserter(status->key_troubles));
    std::ranges::copy(theirs->webhook_troubles, std::back_inserter(status->webhook_troubles));
    for (const std::string& failure : theirs->snapshot_troubles)
      status->snapshot_troubles.push_back(fmt::format("server {}: {}", server.name, failure));
    const auto names = differing_settings(status->settings, theirs->settings);
    if (names.empty()) continue;
    status->warnings.push_back(
        {fmt::format("servers {} and {} differ in {}", own_name, server.name,
                     fmt::join(names, ", ")),
         "these affect the whole cluster; make them the same on every server"});
  }
}

api::Value encode_cluster_keys(const membership::Identity& identity,
                               const membership::Encryption& encryption) {
  const membership::ClusterPki& cluster = *identity.cluster_pki;
  return api::encode_record(
      membership::JoinResponse{cluster.contents.at("ca.crt"), cluster.contents.at("ca.key"),
                               identity.service_account_key_pem, encryption.generated_keys(),
                               membership::export_trust_files(cluster)});
}

Error unknown_path() { return {Code::not_found, "unknown skiff API path"}; }

}  // namespace

ClusterApi::ClusterApi(Env env, const daemon::NodeOptions& options,
                       const membership::Identity& identity, registry::Registry& registry,
                       membership::Encryption& encryption,
                       membership::ClusterMembership& membership, std::string feature_gates)
    : env_(env),
      options_(options),
      feature_gates_(std::move(feature_gates)),
      identity_(identity),
      registry_(registry),
      encryption_(encryption),
      membership_(membership),
      key_rotation_(env, encryption, registry.store(), membership, identity) {}

Task<void> ClusterApi::handle(http::Request request, http::Exchange& exchange) {
  const Response result = co_await dispatch(&request);
  exchange.respond(result ? http::Response::json(200, api::to_json(*result) + "\n")
                          : apiserver::status_response(result.error()));
}

Task<ClusterApi::Response> ClusterApi::dispatch(const http::Request* request) {
  const std::string& path = request->path;
  const http::Method method = request->method;
  if (path == "/skiff/v1/ca" && method == http::Method::get) {
    note_other_cluster(*request);
    co_return api::encode_record(
        joining::ServerInfo{identity_.ca_pem, format_time(env_.clock->wall()),
                            options_.shared_settings(), identity_.permanent_id});
  }
  if (path == "/skiff/v1/join" && method == http::Method::post) co_return co_await join(request);
  if (path == "/skiff/v1/node-certificate" && method == http::Method::post) {
    co_return co_await node_certificate(request);
  }
  if (path == "/skiff/v1/status" && method == http::Method::get) {
    co_return co_await status(request->query.get("local") == "true");
  }
  constexpr std::string_view kServers = "/skiff/v1/servers/";
  if (path.starts_with(kServers) && method == http::Method::delete_) {
    co_return co_await remove_server(path.substr(kServers.size()));
  }
  if (path == "/skiff/v1/upgrade" && method == http::Method::get) co_return co_await upgrade(false);
  if (path == "/skiff/v1/upgrade/finalize" && method == http::Method::post) {
    co_return co_await upgrade(true);
  }
  if (path.starts_with("/skiff/v1/encryption")) co_return co_await encryption(request);
  if (path == membership::KeyRotation::kNextRootKeyPath && method == http::Method::get) {
    SKIFF_CO_CHECK(raft::check_peer(*request, raft::kPeerOrganization, env_.clock->wall()));
    SKIFF_CO_TRY(const std::string key, key_rotation_.next_root_key());
    co_return api::encode_record(membership::NextRootKey{key});
  }
  if (path == membership::kMemberKeysPath && method == http::Method::get) {
    SKIFF_CO_CHECK(co_await membership::check_member(env_, request, &identity_, &membership_));
    co_return encode_cluster_keys(identity_, encryption_);
  }
  co_return unknown_path();
}

// A server that is no member, such as a renamed or stopped one, may still have its name reserved.
Task<ClusterApi::Response> ClusterApi::remove_server(std::string name) {
  const cmdutil::ClusterStatus report = co_await membership_.report();
  const bool member = std::ranges::count(report.servers, name, &cmdutil::ServerStatus::name) > 0;
  const Result<void> removed = co_await membership_.remove(name);
  if (!removed && (member || !report.quorum)) co_return removed.error();
  // A server that removed itself cannot write, and is stopping. Repeating the command on another
  // one releases its name.
  if (removed && name == options_.node_name) co_return api::Value::object({{"removed", name}});
  (void)co_await record_warnings(&registry_.store(), name, {});  // only those of members are shown
  apiserver::NodeBindings bindings(registry_);
  const Result<void> released = co_await bindings.release_server(name);
  if (!removed && !released) co_return removed.error();
  if (!released && released.error().code == Code::unavailable) {
    co_return annotate(released.error(),
                       "the server is removed, but its name is still reserved; repeat the command");
  }
  co_return api::Value::object({{"removed", name}});
}

Task<ClusterApi::Response> ClusterApi::join(const http::Request* request) {
  if (!membership_.shared()) {
    co_return Error{Code::conflict,
                    "the target is a single server; restart it with --cluster-init, which keeps "
                    "its data, then join"};
  }
  const auto body = api::parse_record<membership::JoinRequest>(request->body);
  if (!body) co_return bad_request("invalid join request: " + body.error().message);
  const std::string token = body->token;
  const std::size_t dot = token.find('.');
  const std::string id = token.substr(0, dot);
  registry::Target target{api::find_resource("", "v1", "secrets"), "kube-system",
                          "bootstrap-token-" + id, ""};
  SKIFF_CO_CHECK(co_await registry_.catch_up());  // the token may be new, or revoked
  const auto secret = registry_.get(target);
  const std::string presented_secret = dot == std::string::npos ? "" : token.substr(dot + 1);
  const api::Value none;
  SKIFF_CO_CHECK(joining::check_token(secret ? registry::object_of(*secret)->root() : none,
                                      presented_secret, env_.clock->wall()));
  const auto theirs = parse_clamped_time(body->time);
  if (!theirs) co_return Error{Code::bad_request, "the request has no valid timestamp"};
  SKIFF_CO_CHECK(joining::check_clocks(*theirs, env_.clock->wall()));
  SKIFF_CO_CHECK(membership::check_settings(body->settings, options_.shared_settings()));
  SKIFF_CO_TRY(const auto supported, ClusterVersions::parse(body->cluster_versions));
  SKIFF_CO_TRY(const auto cluster_version, store::read_cluster_version(registry_.store()));
  SKIFF_CO_CHECK(supported.check(cluster_version));
  const membership::ServerRecord record{body->name, body->id, body->address, body->version};
  const auto url = http::Url::parse(record.address);
  const bool bad_name = record.name.empty() || record.name.find('/') != std::string::npos;
  if (bad_name || !url || !url->tls) {
    co_return Error{Code::bad_request, "the request lacks a name or an https address"};
  }
  SKIFF_CO_CHECK(
      co_await key_rotation_.prepare_join(record.name, body->root_keys, !body->own_root_keys));
  apiserver::NodeBindings bindings(registry_);
  const std::vector<std::string> hosts;  // the new server records them when it starts
  SKIFF_CO_CHECK(co_await bindings.bind_server(record.name, hosts));
  SKIFF_CO_CHECK(co_await membership_.admit(record));
  log::info("server", "server is joining", {{"name", record.name}, {"address", record.address}});
  co_return encode_cluster_keys(identity_, encryption_);
}

// Renews an expired node certificate. The request must be signed with that certificate's key, and
// the Node must still exist, so deleting the Node revokes access.
Task<ClusterApi::Response> ClusterApi::node_certificate(const http::Request* request) {
  constexpr std::string_view kNode = "system:node:";
  SKIFF_CO_TRY(const auto body, api::parse_record<joining::CertificateRenewal>(request->body));
  const std::string& pem = body.certificate;
  if (std::ssize(pem) > pki::kMaxClientChainBytes)
    co_return bad_request("the certificate chain is too long");
  SKIFF_CO_TRY(const auto old, pki::Certificate::from_pem(pem));
  SKIFF_CO_CHECK(pki::verify_chain(pem, identity_.ca_pem, old.not_after() - std::chrono::seconds(1),
                                   pki::Purpose::client));
  SKIFF_CO_TRY(const auto signing_request, pki::SigningRequest::from_pem(body.request));
  const pki::Subject subject = old.subject();
  const bool node = subject.organizations == std::vector<std::string>{"system:nodes"} &&
                    subject.common_name.starts_with(kNode);
  if (!node || signing_request.public_key_pem != old.public_key().to_pem()) {
    co_return Error{Code::unauthorized, "invalid node certificate or key"};
  }
  const std::string name = subject.common_name.substr(kNode.size());
  SKIFF_CO_CHECK(co_await registry_.catch_up());
  if (!registry_.get({api::find_resource("", "v1", "nodes"), "", name, ""})) {
    co_return Error{Code::forbidden,
                    "the cluster has no node " + name +
                        " any more: move pki out of its data directory and join with a token"};
  }
  SKIFF_CO_CHECK(apiserver::NodeBindings(registry_).check_key(name, old.public_key().id()));
  const pki::CertificateAuthority& authority = identity_.cluster_pki->ca;
  pki::LeafOptions leaf;
  leaf.subject = subject;
  leaf.client = true;
  leaf.lifetime = std::chrono::hours(1);
  SKIFF_CO_TRY(std::string renewed_pem,
               authority.sign(*env_.clock, *env_.random, old.public_key(), leaf));
  log::info("server", "renewing an expired node certificate", {{"node", name}});
  co_return api::encode_record(joining::CertificateRenewal{std::move(renewed_pem)});
}

Task<ClusterApi::Response> ClusterApi::upgrade(bool finalize) {
  SKIFF_CO_TRY(
      const std::vector<membership::MemberVersion> members,
      co_await membership::list_member_versions(env_, &identity_, &registry_, &membership_));
  const Result<ClusterVersion> agreed = membership::agreed_cluster_version(members);
  if (finalize) {
    if (!agreed) co_return agreed.error();
    SKIFF_CO_CHECK(co_await membership::raise_cluster_version(&registry_.store(), *agreed));
  }
  SKIFF_CO_TRY(const ClusterVersion version, store::read_cluster_version(registry_.store()));
  cmdutil::UpgradeStatus out{.cluster_version = version};
  if (agreed) out.agreed_version = *agreed;
  if (!agreed) out.error = agreed.error().message;
  for (const auto& member : members) out.members.push_back(member.describe());
  co_return api::encode_record(out);
}

// Anyone can make this claim, so only a new cluster reports it, and quotes nothing from it.
void ClusterApi::note_other_cluster(const http::Request& request) {
  const std::string* cluster = request.query.find("memberOf");
  if (cluster == nullptr || *cluster == identity_.permanent_id || !request.connection) return;
  const auto oldest =
      registry_.get({api::find_resource("", "v1", "namespaces"), "", "kube-system", ""});
  if (!oldest) return;
  const auto created = parse_clamped_time(
      api::object_meta(registry::object_of(*oldest)->root()).creation_timestamp());
  if (!created || *created + 24h < env_.clock->wall()) return;
  other_cluster_ = fmt::format(
      "this cluster is new, and the machine at {} claims that server {} is a member of another "
      "cluster",
      request.connection->peer_address, options_.node_name);
  if (other_cluster_until_ <= env_.clock->now()) log::error("server", other_cluster_);
  other_cluster_until_ = env_.clock->now() + 1min;
}

Task<ClusterApi::Response> ClusterApi::status(bool local) {
  cmdutil::ClusterStatus out = co_await servers(local);
  if (!local && membership_.shared()) co_await measure_readiness(&out);
  out.settings = common_settings(options_, feature_gates_, identity_);
  // These may be the leader's.
  out.key_troubles = out.snapshot_troubles = out.webhook_troubles = {};
  const Result<void> keys = co_await membership::compare_key_files(
      key_reads_, options_.data_dir, identity_, encryption_, registry_.store());
  if (!keys)
    out.key_troubles.push_back(
        fmt::format("server {}: {}", options_.node_name, keys.error().message));
  if (!local) add_recorded_warnings(registry_.store(), options_.node_name, out);
  if (!local) co_await check_peers(env_, options_.node_name, &identity_, &out);
  if (env_.clock->now() < other_cluster_until_) {
    const std::string advice = fmt::format(
        "if skiff status on that machine confirms it, remove the member there and rejoin it; {}",
        store::kRejoinAdvice);
    out.warnings.push_back({other_cluster_, advice});
  }
  api::Value document = api::encode_record(out);
  for (const auto& feature : options_.features) feature->add_status(document);
  if (extend_status_) co_await extend_status_(&document);
  co_return document;
}

Task<cmdutil::ClusterStatus> ClusterApi::servers(bool local) {
  cmdutil::ClusterStatus out = co_await membership_.report();
  out.revision = registry_.store().revision();
  out.compacted = registry_.store().compacted();
  out.served_by = options_.node_name;
  out.cluster_versions = ClusterVersions::supported().to_string();
  out.longest_turn_ms = LoopLatency::longest() / 1ms;
  // Only the leader knows the replication lag of the followers.
  const std::string leader = local ? "" : membership_.leader_address();
  if (leader.empty()) co_return out;
  const auto leaders = co_await membership::peer_status(env_, &identity_, leader, 2s);
  co_return leaders ? *leaders : out;
}

// Being in contact with the leader or with etcd does not mean that a server can serve. Sets "ready"
// for this server, and corrects "quorum" and the members' health.
Task<void> ClusterApi::measure_readiness(cmdutil::ClusterStatus* report) {
  Result<void> own = membership_.check();
  if (own) own = co_await apiserver::check_consistent_read(env_.clock, &registry_.store());
  report->ready = own.has_value();
  const auto mark_unhealthy = [](cmdutil::ServerStatus* member, const std::string& cause) {
    member->healthy = false;
    member->error = cause;
  };
  std::vector<cmdutil::ServerStatus*> others;
  std::vector<std::string> addresses;
  for (cmdutil::ServerStatus& member : report->servers) {
    if (member.name == options_.node_name) {
      if (!own) mark_unhealthy(&member, "not ready: " + own.error().message);
    } else {
      others.push_back(&member);
      addresses.push_back(member.address);
    }
  }
  http::Client client(env_, http::ClientOptions{.tls = membership::peer_tls(identity_)});
  joining::ReadinessQuery query;
  query.components = true;
  const std::vector<joining::Readiness> results =
      co_await joining::probe_servers(&client, std::move(addresses), query);
  for (std::size_t i = 0; i < others.size(); ++i) {
    cmdutil::ServerStatus* member = others[i];
    if (member->healthy) {
      if (!results[i].ready()) mark_unhealthy(member, results[i].cause);
    } else if (results[i].state == joining::Readiness::State::not_ready) {
      // Only that server knows the cause, such as a stalled disk.
      member->error += (member->error.empty() ? "" : "; ") + results[i].cause;
    }
  }
  if (!own && std::ranges::none_of(others, &cmdutil::ServerStatus::healthy)) report->quorum = false;
}

Task<ClusterApi::Response> ClusterApi::encryption(const http::Request* request) {
  const std::string& path = request->path;
  const bool post = request->method == http::Method::post;
  if (path == "/skiff/v1/encryption" && request->method == http::Method::get) {
    if (request->query.get("local") == "true")
      co_return api::encode_record(key_rotation_.local_status());
  } else if (path == "/skiff/v1/encryption/rotate" && post) {
    SKIFF_CO_CHECK(co_await key_rotation_.rotate_data_key());
  } else if (path == "/skiff/v1/encryption/rotate-root" && post) {
    SKIFF_CO_CHECK(co_await key_rotation_.rotate_root_key());
  } else if (path == "/skiff/v1/encryption/reload" && post) {
    SKIFF_CO_CHECK(co_await key_rotation_.reload());
  } else {
    co_return unknown_path();
  }
  SKIFF_CO_TRY(const auto keys, co_await key_rotation_.status());
  co_return api::encode_record(keys);
}

}  // namespace skiff::server
