// How a server joins a cluster, with a token of joining/token.hpp.
#pragma once

#include <string>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/program/membership/options.hpp"

namespace skiff::membership {

// POST /skiff/v1/join.
struct JoinRequest {
  std::string token;                       // ID.SECRET
  std::string name, id, address, version;  // as in ServerRecord
  std::string time, cluster_versions;
  api::Value settings;
  std::vector<std::string> root_keys;  // their IDs
  bool own_root_keys = false;          // the user supplies them

  void json_fields(api::JsonFields& f) {
    f("token", token);
    f("name", name);
    f("id", id);
    f("address", address);
    f("version", version);
    f("time", time);
    f("clusterVersions", cluster_versions);
    f("settings", settings);
    f.omit_empty("rootKeys", root_keys);
    f("ownRootKeys", own_root_keys);
  }
};

struct JoinResponse {
  std::string ca, ca_key, service_account_key;  // PEM
  std::string encryption_keys;                  // the root keys, if skiff has generated them
  api::Value files;                             // export_trust_files()

  void json_fields(api::JsonFields& f) {
    f("ca", ca);
    f("caKey", ca_key);
    f("serviceAccountKey", service_account_key);
    f("encryptionKeys", encryption_keys);
    f("files", files);
  }
};

// Fails with conflict, naming the flag, if `mine` differs in one of the settings of `cluster`.
Result<void> check_settings(const api::Value& mine, const api::Value& cluster);

// The cause of a conflict after which a joining server repeats its request.
inline constexpr const char* kMembershipChangeInProgress = "MembershipChangeInProgress";

// Joins through options->join and writes the received keys to DATA_DIR/pki. `id` is this server's
// Raft ID. Writes nothing unless the request succeeds. Errors are one user-facing line.
Task<Result<void>> join_cluster(Env env, const daemon::NodeOptions* node, const Options* options,
                                std::string id);

// The join token for which --token stands. May wait for the server that --server names.
Task<Result<std::string>> resolve_server_token(Env env, const daemon::NodeOptions* node,
                                               const Options* options);

}  // namespace skiff::membership
