#include "skiff/program/membership/member_files.hpp"

#include <set>

#include "raft_membership.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/integrity.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/daemon/scrubber.hpp"
#include "skiff/program/joining/token.hpp"
#include "skiff/program/membership/cluster_pki.hpp"
#include "skiff/storage/raft/http_network.hpp"
#include "skiff/storage/store/salvage.hpp"

namespace skiff::membership {
namespace {

constexpr const char* kRootKeysName = "encryption.keys";
constexpr Duration kMemberKeysTimeout = 5s;

// Reads the whole database, which cannot be opened without the keys. Blocks.
std::vector<ServerRecord> read_stored_servers(const std::string& data_dir) {
  const store::KeepEncrypted keys_only;
  const auto found = store::salvage_database(data_dir + "/state.db", &keys_only, {});
  std::vector<ServerRecord> servers;
  if (!found) return servers;
  for (const store::Record& record : found->state) {
    if (!record.item->key.starts_with(kServerRecords)) continue;
    if (auto server = ServerRecord::parse(record.item->value)) servers.push_back(*server);
  }
  return servers;
}

// The Raft log refuses an ID that is not its own, and shows whether there are other members.
Result<void> rewrite_member_state(const daemon::NodeOptions& node,
                                  const std::vector<ServerRecord>& servers) {
  const auto own = std::ranges::find(servers, node.node_name, &ServerRecord::name);
  if (own == servers.end()) return invalid("the database has no server " + node.node_name);
  const RaftMemberState state{.name = own->name, .id = parse_id(own->id), .joined_existing = true};
  SKIFF_CHECK(state.write(node.data_dir));
  daemon::report_repair(node.data_dir, "server.json",
                        "server.json and its copy were lost; skiff rewrote it from the database");
  return {};
}

bool is_intact_authority(const std::string& pem) {
  const auto chain = pki::Certificate::all_from_pem(pem);
  return chain && !chain->empty() && pki::check_undamaged(chain->front(), *chain);
}

// The names in `directory`. Blocks.
std::set<std::string> find_lost_keys(const std::string& directory, const Options& options) {
  const auto text = [&](const char* name) { return files::read_or_empty(directory + "/" + name); };
  std::set<std::string> lost;
  // Intact halves that do not match are a rotation that the operator has yet to complete.
  if (!is_intact_authority(text("ca.crt"))) lost.insert("ca.crt");
  for (const char* name : {"ca.key", "service-account.key"}) {
    if (!pki::PrivateKey::from_pem(text(name))) lost.insert(name);
  }
  // Without the file, the ID is that of the CA, which is right until that is rotated.
  if (!read_permanent_id(directory)) lost.insert("cluster-id");
  if (!options.encryption.has_own_keys() && !pki::EncryptionKeys::parse(text(kRootKeysName)))
    lost.insert(kRootKeysName);
  return lost;
}

// Verifies the server with the CA certificate, or else with the hash of it that is the cluster's
// ID.
Task<Result<JoinResponse>> request_member_keys(Env env, std::string directory,
                                               std::string address) {
  const auto text = [&](const char* name) { return files::read_or_empty(directory + "/" + name); };
  Identity own;
  own.peer = {text("peer.crt"), text("peer.key")};
  if (own.peer.certificate_pem.empty() || own.peer.key_pem.empty())
    co_return invalid("this server cannot authenticate without peer.crt and peer.key");
  own.ca_pem = text("ca.crt");
  if (is_intact_authority(own.ca_pem)) {
    own.ca_pem += text("ca-trust.crt");
  } else {
    SKIFF_CO_TRY(const std::string id, read_permanent_id(directory));
    SKIFF_CO_TRY(const joining::ServerInfo info, co_await joining::request_ca(env, address, id));
    own.ca_pem = info.ca;
  }
  http::Client client(env, http::ClientOptions{.tls = peer_tls(own)});
  const http::ClientRequest request{.url = fmt::format("{}{}", address, kMemberKeysPath),
                                    .timeout = kMemberKeysTimeout};
  SKIFF_CO_TRY(const auto response, co_await client.request(request));
  if (response.status != 200)
    co_return unavailable(fmt::format("status {}: {:.300}", response.status, response.body));
  co_return api::parse_record<JoinResponse>(response.body);
}

// Writes nothing unless the result is a usable set of keys. Blocks.
Result<void> write_lost_keys(const std::string& data_dir, const std::set<std::string>& lost,
                             const JoinResponse& keys, const std::string& source) {
  const std::string directory = data_dir + "/pki";
  PkiFiles fetched{{"ca.crt", keys.ca},
                   {"ca.key", keys.ca_key},
                   {"service-account.key", keys.service_account_key},
                   {"cluster-id", keys.files["cluster-id"].as_string()},
                   {kRootKeysName, keys.encryption_keys}};
  std::erase_if(fetched, [&](const auto& file) {
    return !lost.contains(file.first) || file.second.empty() ||
           files::read_or_empty(directory + "/" + file.first) == file.second;
  });
  SKIFF_TRY(PkiFiles all, ClusterPki::read(directory));
  for (const auto& [name, text] : fetched) all[name] = text;
  SKIFF_CHECK(ClusterPki::parse(std::move(all), directory));
  for (const auto& [name, text] : fetched) {
    SKIFF_CHECK(daemon::write_protected(fmt::format("{}/{}", directory, name), text));
    daemon::report_repair(
        data_dir, "pki/" + name,
        fmt::format("pki/{} and its copy were lost; skiff fetched it from server {}", name,
                    source));
  }
  return {};
}

}  // namespace

Task<Result<void>> check_member(Env env, const http::Request* request, const Identity* identity,
                                ClusterMembership* membership) {
  const WallTime now = env.clock->wall();
  SKIFF_CO_CHECK(raft::check_peer(*request, raft::kPeerOrganization, now));
  SKIFF_CO_TRY(const pki::Certificate certificate,
               pki::Certificate::from_der(request->connection->client_certificate.value().der));
  const std::string name = certificate.subject().common_name;
  const cmdutil::ClusterStatus members = co_await membership->report();
  // The port may accept the certificates of other CAs too.
  if (!membership->shared() ||
      !pki::verify_chain(certificate.to_pem(), identity->ca_pem, now, pki::Purpose::client) ||
      std::ranges::count(members.servers, name, &cmdutil::ServerStatus::name) == 0)
    co_return Error{Code::forbidden, name + " is not a server of this cluster"};
  log::warn("membership", "sending the cluster's keys to a server that has lost them",
            {{"name", name}});
  co_return Result<void>();
}

Task<void> recover_member_files(Env env, const daemon::NodeOptions* node, const Options* options) {
  const std::string& data_dir = node->data_dir;
  if (daemon::NodeRecord::read(data_dir).datastore != "raft") co_return;
  const std::set<std::string> lost = find_lost_keys(data_dir + "/pki", *options);
  // Moving both away is how an operator leaves a cluster.
  const bool lacks_state = !RaftMemberState::read(data_dir) && path_exists(data_dir + "/raft");
  if (lost.empty() && !lacks_state) co_return;
  const std::vector<ServerRecord> servers =
      co_await env.blocking->run([&] { return read_stored_servers(data_dir); });
  if (const auto done = lacks_state ? rewrite_member_state(*node, servers) : Result<void>(); !done)
    log::error("membership", "failed to rewrite server.json", {{"error", done.error()}});
  for (const ServerRecord& server : servers) {
    if (lost.empty() || server.name == node->node_name) continue;
    const auto keys = co_await request_member_keys(env, data_dir + "/pki", server.address);
    const Result<void> done =
        keys ? write_lost_keys(data_dir, lost, *keys, server.name) : keys.error();
    if (done) break;
    log::error("membership", "failed to fetch the lost keys",
               {{"server", server.name}, {"error", done.error()}});
  }
}

}  // namespace skiff::membership
