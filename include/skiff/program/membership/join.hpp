// How a server joins a cluster, with a token of joining/token.hpp.
//
//   POST /skiff/v1/join  {"token","name","id","address","time",...} -> keys and settings
#pragma once

#include <string>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/program/membership/options.hpp"

namespace skiff::membership {

// Fails with conflict, naming the flag, if `mine` differs in one of the settings of `cluster`.
Result<void> check_settings(const api::Value& mine, const api::Value& cluster);

// The cause of a conflict after which a joining server repeats its request.
inline constexpr const char* kMembershipChangeInProgress = "MembershipChangeInProgress";

// Joins through options->join and writes the received keys to DATA_DIR/pki. `id` is this server's
// Raft ID. Writes nothing unless the request succeeds. Errors are one user-facing line.
Task<Result<void>> join_cluster(Env env, const daemon::NodeOptions* node, const Options* options,
                                std::string id);

}  // namespace skiff::membership
