// Agreement on the cluster version (base/cluster_version.hpp) among servers and agents. Use only
// on the event loop. Pointer arguments outlive the tasks.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "skiff/program/membership/membership.hpp"

namespace skiff::membership {

// Call before anything is written to the store. Gives an empty store the newest version. Fails if
// this build does not support the store's version.
Task<Result<void>> adopt_cluster_version(Clock* clock, store::Store* store,
                                         ClusterMembership* membership);
// Passes each change to `membership`. Returns if the version becomes one that this build does not
// support; the server must then stop.
Task<Error> follow_cluster_version(Clock* clock, store::Store* store,
                                   ClusterMembership* membership);

struct MemberVersion {
  enum class Role : std::uint8_t { server, agent };
  Role role = Role::server;
  std::string name;
  std::string release;
  Result<ClusterVersions> supported;  // or why that is unknown

  cmdutil::UpgradeMember describe() const;
};

// Asks each server, because it may have been rolled back since it last wrote anything. The versions
// of agents come from their Nodes. Fails without a quorum.
Task<Result<std::vector<MemberVersion>>> list_member_versions(Env env, const Identity* identity,
                                                              registry::Registry* registry,
                                                              ClusterMembership* membership);

// The newest version that any server supports. Fails with conflict, naming the members, unless all
// are known to support it.
Result<ClusterVersion> agreed_cluster_version(std::span<const MemberVersion> members);

// Does nothing if the cluster has `version` or a later one.
Task<Result<void>> raise_cluster_version(store::Store* store, ClusterVersion version);

}  // namespace skiff::membership
