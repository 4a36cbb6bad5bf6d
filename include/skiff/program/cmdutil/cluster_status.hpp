// The reports that a server gives below /skiff/v1.
#pragma once

#include <map>

#include "skiff/api/record.hpp"

namespace skiff::cmdutil {

struct ServerStatus {
  std::string name, address, role;
  bool self = false, healthy = false;
  std::string version;
  std::optional<std::uint64_t> lag;  // in log entries; empty with etcd
  std::optional<std::int64_t> last_contact_ms;
  bool receiving_snapshot = false;
  std::string error;

  void json_fields(api::JsonFields& f) {
    f("name", name);
    f("address", address);
    f("role", role);
    f("self", self);
    f("healthy", healthy);
    f("version", version);
    f("lag", lag);
    f("lastContactMs", last_contact_ms);
    f.omit_empty("receivingSnapshot", receiving_snapshot);
    f.omit_empty("error", error);
  }
};

struct StatusWarning {
  std::string what, advice;

  void json_fields(api::JsonFields& f) {
    f("what", what);
    f("advice", advice);
  }
};
using StatusWarnings = std::vector<StatusWarning>;

// GET status. Features may add members.
struct ClusterStatus {
  std::string datastore;
  bool quorum = false;
  std::vector<ServerStatus> servers;
  std::vector<std::string> absent_servers;  // not removed, but not in contact with etcd
  std::string error;
  std::string state;  // this and the next five only with Raft
  std::optional<std::uint64_t> term, committed, applied, entry_bytes;
  std::optional<bool> leader_known;
  std::optional<bool> ready;  // of the server that was asked, if there can be others
  std::string served_by, cluster_versions;
  std::int64_t revision = 0, compacted = 0, longest_turn_ms = 0;
  api::Value settings;
  StatusWarnings warnings;
  std::vector<std::string> snapshot_troubles, key_troubles, webhook_troubles;  // of all servers
  std::map<std::string, std::string> tunnels;  // source addresses, by node

  void json_fields(api::JsonFields& f) {
    f("datastore", datastore);
    f("quorum", quorum);
    f("servers", servers);
    f.omit_empty("absentServers", absent_servers);
    f.omit_empty("error", error);
    f.omit_empty("state", state);
    f("term", term);
    f("committed", committed);
    f("applied", applied);
    f("entryBytes", entry_bytes);
    f("leaderKnown", leader_known);
    f("ready", ready);
    f("servedBy", served_by);
    f("clusterVersions", cluster_versions);
    f("revision", revision);
    f("compacted", compacted);
    f("longestTurnMs", longest_turn_ms);
    f("settings", settings);
    f.omit_empty("warnings", warnings);
    f.omit_empty("snapshotTroubles", snapshot_troubles);
    f.omit_empty("keyTroubles", key_troubles);
    f.omit_empty("webhookTroubles", webhook_troubles);
    f.omit_empty("tunnels", tunnels);
  }
};

struct RootKeyStatus {
  std::string id;
  bool needed = false;
  std::string retired;  // the time

  void json_fields(api::JsonFields& f) {
    f("id", id);
    f("needed", needed);
    f.omit_empty("retired", retired);
  }
};

// GET encryption.
struct EncryptionStatus {
  std::string source, from;  // of this server's root keys; ?local=true sets only these
  std::string kinds, encrypting, root_key, next_root_key;
  std::optional<bool> reencrypting, done;
  std::vector<RootKeyStatus> root_keys;
  std::vector<std::string> waiting_for;  // the servers that lack the next root key

  void json_fields(api::JsonFields& f) {
    f("source", source);
    f("from", from);
    f.omit_empty("kinds", kinds);
    f.omit_empty("encrypting", encrypting);
    f.omit_empty("rootKey", root_key);
    f.omit_empty("nextRootKey", next_root_key);
    f("reencrypting", reencrypting);
    f("done", done);
    f.omit_empty("rootKeys", root_keys);
    f.omit_empty("waitingFor", waiting_for);
  }
};

struct UpgradeMember {
  std::string role, name, version;
  std::string cluster_versions, error;  // one of them

  void json_fields(api::JsonFields& f) {
    f("role", role);
    f("name", name);
    f("version", version);
    f.omit_empty("clusterVersions", cluster_versions);
    f.omit_empty("error", error);
  }
};

// GET upgrade.
struct UpgradeStatus {
  std::int64_t cluster_version = 0, agreed_version = 0;
  std::string error;  // why no version is agreed
  std::vector<UpgradeMember> members;

  void json_fields(api::JsonFields& f) {
    f("clusterVersion", cluster_version);
    f.omit_empty("agreedVersion", agreed_version);
    f.omit_empty("error", error);
    f("members", members);
  }
};

}  // namespace skiff::cmdutil
