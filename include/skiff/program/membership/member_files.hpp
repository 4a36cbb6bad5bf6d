// Brings back the files of a Raft member that are lost together with their copies: the cluster's
// keys from another member, and server.json from the member's own database.
#pragma once

#include "skiff/lib/http/server.hpp"
#include "skiff/program/membership/join.hpp"
#include "skiff/program/membership/membership.hpp"

namespace skiff::membership {

// A GET request returns a JoinResponse.
inline constexpr std::string_view kMemberKeysPath = "/skiff/v1/member-keys";

// Fails with forbidden unless the request has the peer certificate of a current member, issued by
// the cluster's own CA. Such a server has been given the keys before.
Task<Result<void>> check_member(Env env, const http::Request* request, const Identity* identity,
                                ClusterMembership* membership);

// Call it before the files are read. It leaves intact files alone, and logs its failures: the start
// then fails for the file that is still lost.
Task<void> recover_member_files(Env env, const daemon::NodeOptions* node, const Options* options);

}  // namespace skiff::membership
