#include "skiff/program/membership/options.hpp"

#include <fmt/format.h>

#include "skiff/api/quantity.hpp"
#include "skiff/api/text_file.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/program/daemon/protected_files.hpp"
#include "skiff/program/daemon/settings.hpp"
#include "skiff/storage/raft/raft.hpp"

namespace skiff::membership {
namespace {

struct ByteSizeParser {
  Result<std::size_t> operator()(std::string_view text) const {
    const auto size = api::Quantity::parse(text);
    if (!size || size->negative()) return bad_request("expected a size such as 256Mi or 1G");
    return clamp_size(size->value());
  }
  static std::string text(std::size_t bytes) {
    constexpr std::size_t kMi = 1U << 20U;
    return bytes % kMi == 0 ? fmt::format("{}Mi", bytes / kMi) : fmt::to_string(bytes);
  }
};

// An empty value overrides one in the configuration file.
Result<std::string> parse_server_to_join(std::string_view text) {
  if (text.empty()) return std::string();
  return daemon::parse_server_url(text);
}

// The text of a file named by a flag; "" where there is none.
Result<std::string> read_flag_file(const std::string& path, const char* flag) {
  if (path.empty()) return std::string();
  auto text = api::read_text_file(path);
  if (!text) return annotate(text.error(), std::string(flag));
  if (text->find_first_not_of(" \t\r\n") != std::string::npos) return text;
  return Error{Code::bad_request, std::string(flag) + " " + path + " is empty"};
}

Result<void> check_etcd_flags(const Options& o) {
  const auto& [ca, certificate, key, password] = o.etcd_files;
  if (!o.uses_etcd() && !(ca + certificate + key + password + o.etcd.user).empty()) {
    return bad_request("--datastore-... flags require etcd; set --datastore to an etcd endpoint");
  }
  if (o.etcd.user.empty() != password.empty()) {
    return bad_request("--datastore-user and --datastore-password-file must be set together");
  }
  if (certificate.empty() != key.empty()) {
    return bad_request("--datastore-certfile and --datastore-keyfile must be set together");
  }
  return {};
}

Result<void> check_high_availability(const Options& o) {
  const JoinOptions& join = o.join;
  if (o.cluster_init && !join.server.empty()) {
    return bad_request("--cluster-init and --server are mutually exclusive");
  }
  if (!join.agent_token.empty() &&
      (!daemon::is_shared_token(join.agent_token) || join.agent_token == join.token)) {
    return bad_request(
        "--agent-token must have at least 16 characters and differ from --token; generate one with "
        "openssl rand -hex 16");
  }
  const bool starts_raft = o.cluster_init || o.cluster_reset;
  if (o.uses_etcd() && starts_raft) {
    return bad_request(
        "--cluster-init and --cluster-reset cannot be used with etcd: servers that share an etcd "
        "already form a cluster");
  }
  if (o.datastore.kind == DatastoreChoice::Kind::memory && (starts_raft || !join.server.empty())) {
    return bad_request(
        "high availability requires a persistent datastore; remove --datastore memory");
  }
  if (o.election_timeout && !o.uses_sqlite()) {
    return bad_request(fmt::format("--raft-election-timeout has no effect with --datastore {}",
                                   o.datastore.to_string()));
  }
  return {};
}

}  // namespace

Result<DatastoreChoice> DatastoreChoice::parse(std::string_view text) {
  if (text == "sqlite") return DatastoreChoice{Kind::sqlite};
  if (text == "memory") return DatastoreChoice{Kind::memory};
  // Later errors quote the value, and the SQL connection strings of k3s contain passwords.
  if (text.find_first_of("@?=") != text.npos) {
    return bad_request(
        "must not contain credentials or parameters: use sqlite, memory or an http(s):// etcd "
        "endpoint with --datastore-user");
  }
  if (text.starts_with("http://") || text.starts_with("https://")) {
    return DatastoreChoice{Kind::etcd, split_nonempty<std::string>(text, ",")};
  }
  return bad_request("expected sqlite, memory or http(s):// etcd endpoints");
}

std::string DatastoreChoice::to_string() const {
  if (kind == Kind::etcd) return skiff::join(endpoints, ",");
  return kind == Kind::sqlite ? "sqlite" : "memory";
}

void Options::add_flags(cmdutil::Flags& f) {
  using cmdutil::duration_text;
  using store::Durability;
  f.group("High availability");
  f.add(
      "cluster-init", &cluster_init, "",
      "initialize a high-availability cluster; converts an existing single-server data directory");
  f.add("server", &join.server, "URL",
        "URL of an existing server whose cluster to join; requires --token", parse_server_to_join);
  f.add("token", &join.token, "TOKEN",
        "with --server, the token to join with; otherwise the cluster's first pre-shared token, of "
        "at least 16 characters, which admits servers and agents; skiff token rotate changes it");
  f.add("agent-token", &join.agent_token, "TOKEN",
        "the cluster's first pre-shared token that admits only agents, of at least 16 characters; "
        "skiff token rotate --agent changes it");
  f.add("token-file", &join.token_file, "FILE", "file with the token; overrides --token");
  f.add("agent-token-file", &join.agent_token_file, "FILE",
        "file with the token that admits only agents; overrides --agent-token");
  f.add("cluster-reset", &cluster_reset, "",
        "recover from permanent loss of quorum: make this server the only member, then exit");
  f.add("raft-election-timeout", &election_timeout, "DURATION",
        fmt::format("in a high-availability cluster, how long a server waits for the leader before "
                    "it starts an election; set the same value on all servers (default {})",
                    duration_text(raft::RaftOptions().election_timeout)),
        daemon::empty_means(election_timeout, cmdutil::Between<Duration>{100ms, 1min}));

  f.group("Datastore");
  f.add(
      "datastore", &datastore, "DATASTORE",
      "sqlite, memory (not persistent), or comma-separated http(s):// etcd endpoints (default {})");
  f.add("datastore-prefix", &etcd.prefix, "PREFIX",
        "etcd key prefix for this cluster (default {})");
  f.add("datastore-cafile", &etcd_files.ca, "FILE",
        "CA bundle that verifies the etcd server (default: system CAs)");
  f.add("datastore-certfile", &etcd_files.certificate, "FILE", "etcd client certificate file");
  f.add("datastore-keyfile", &etcd_files.key, "FILE", "etcd client private key file");
  f.add("datastore-user", &etcd.user, "NAME", "user name for etcd authentication");
  f.add("datastore-password-file", &etcd_files.password, "FILE",
        "file with the password for etcd authentication");
  f.add("durability", &sqlite.durability, "MODE",
        "write durability of a single server: full survives power loss; relaxed survives a crash "
        "of skiff, but power "
        "loss may drop the last seconds of acknowledged writes; does not apply with Raft or etcd "
        "(default {})",
        cmdutil::Choice<Durability>{{"full", Durability::full}, {"relaxed", Durability::relaxed}});
  f.add("history", &history, "DURATION",
        fmt::format("how long to retain old object versions for skiff history and skiff undo "
                    "(default {}, or {} with etcd)",
                    duration_text(sqlite.history), duration_text(etcd.history)),
        daemon::empty_means(history, cmdutil::parse_duration));
  f.add("history-bytes", &sqlite.history_bytes, "SIZE",
        "maximum disk space in bytes for old object versions; 0 for no limit (default {})",
        ByteSizeParser());

  f.group("Encryption at rest");
  f.add("encrypt", &encryption.resources, "KIND,...",
        "resources to encrypt at rest, such as secrets,configmaps, or none (default {})");
  f.add("encryption-keys", &encryption.keys_file, "FILE",
        "file with the root keys, one base64 32-byte key per line, newest first (default: "
        "generated in the data directory)");
  f.add("encryption-keys-command", &encryption.keys_command, "CMD",
        "shell command that prints the root keys, so that they are not stored on disk");
}

Result<void> Options::complete(const daemon::NodeOptions& node) {
  const bool joined = !join.server.empty() && daemon::read_protected(node.data_dir + "/pki/ca.crt");
  SKIFF_CHECK(daemon::read_token_file("--token-file", join.token_file, joined, join.token));
  SKIFF_CHECK(daemon::read_token_file("--agent-token-file", join.agent_token_file, joined,
                                      join.agent_token));
  if (!history) history = uses_etcd() ? etcd.history : sqlite.history;
  if (*history > 0s && *history < 1s) return bad_request("--history: expected 0, or at least 1s");
  sqlite.history = etcd.history = *history;
  sqlite.path = node.data_dir + "/state.db";
  etcd.endpoints = datastore.endpoints;
  if (encryption.resources.empty()) encryption.resources = EncryptionOptions().resources;
  encryption.data_dir = node.data_dir;
  encryption.node_name = node.node_name;
  SKIFF_CHECK(check_etcd_flags(*this));
  SKIFF_CHECK(encryption.check_source());
  return check_high_availability(*this);
}

Result<void> Options::load_files() {
  SKIFF_TRY(etcd.tls.ca_pem, read_flag_file(etcd_files.ca, "--datastore-cafile"));
  SKIFF_TRY(etcd.tls.identity.certificate_pem,
            read_flag_file(etcd_files.certificate, "--datastore-certfile"));
  SKIFF_TRY(etcd.tls.identity.key_pem, read_flag_file(etcd_files.key, "--datastore-keyfile"));
  SKIFF_TRY(etcd.password, read_flag_file(etcd_files.password, "--datastore-password-file"));
  etcd.password.erase(etcd.password.find_last_not_of("\r\n") + 1);  // editors append a newline
  return uses_etcd() ? etcd::check_options(etcd) : Result<void>();
}

}  // namespace skiff::membership
