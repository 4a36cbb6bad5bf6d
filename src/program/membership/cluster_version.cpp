#include "skiff/program/membership/cluster_version.hpp"

#include <algorithm>

#include "skiff/api/client/resource.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/wellknown/cluster_versions.hpp"
#include "skiff/api/wellknown/upstream_nodes.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/watches.hpp"
#include "startup_retry.hpp"

namespace skiff::membership {
namespace {

Result<void> use_stored_version(const store::Store& store, ClusterMembership& membership) {
  SKIFF_TRY(const ClusterVersion version, store::read_cluster_version(store));
  SKIFF_CHECK(ClusterVersions::supported().check(version));
  membership.set_cluster_version(version);
  return {};
}

Task<Result<ClusterVersions>> request_versions(Env env, const Identity* identity,
                                               cmdutil::ServerStatus server) {
  SKIFF_CO_TRY(const ClusterStatus status, co_await peer_status(env, identity, server.address, 5s));
  if (status.served_by != server.name)
    co_return unavailable("another server answers at " + server.address);
  co_return ClusterVersions::parse(status.cluster_versions);
}

Task<Result<void>> add_agent_versions(registry::Registry* registry,
                                      std::vector<MemberVersion>* members) {
  registry::DirectClient client(*registry, registry::master_user("skiff:upgrade"));
  const client::Resource<api::corev1::Node> nodes(client);
  const std::string all_namespaces;
  SKIFF_CO_TRY(const auto list, co_await nodes.list(all_namespaces));
  const std::vector<MemberVersion> servers = *members;
  for (const auto& node : list.items) {
    const auto& release = node->status().node_info().kubelet_version();
    if (release.find(wellknown::kSkiffVersionMark) == std::string::npos ||
        wellknown::is_virtual(node->json()) ||
        std::ranges::count(servers, node->name(), &MemberVersion::name) > 0) {
      continue;
    }
    members->push_back(
        {MemberVersion::Role::agent, node->name(), release,
         ClusterVersions::parse(node->annotations()[wellknown::kClusterVersionsAnnotation])});
  }
  co_return Result<void>();
}

const char* role_name(MemberVersion::Role role) {
  return role == MemberVersion::Role::server ? "server" : "agent";
}

}  // namespace

Task<Result<void>> adopt_cluster_version(Clock* clock, store::Store* store,
                                         ClusterMembership* membership) {
  SKIFF_CO_TRY(const store::Page first, store->range(store::Range(), 1));
  StartupRetry retry(*clock, "record the cluster version");
  while (first.items.empty()) {
    const Result<void> raised =
        co_await raise_cluster_version(store, ClusterVersions::supported().newest);
    if (raised) break;
    SKIFF_CO_CHECK(co_await retry.wait_for_store(store, raised.error()));
  }
  co_return use_stored_version(*store, *membership);
}

Task<Error> follow_cluster_version(Clock* clock, store::Store* store,
                                   ClusterMembership* membership) {
  for (store::KeyWatch watch(*clock, *store, std::string(store::kClusterVersionKey));;) {
    SKIFF_CO_CHECK(use_stored_version(*store, *membership));
    co_await watch.changed();
  }
}

cmdutil::UpgradeMember MemberVersion::describe() const {
  return {role_name(role), name, release, supported ? supported->to_string() : "",
          supported ? "" : supported.error().message};
}

Task<Result<std::vector<MemberVersion>>> list_member_versions(Env env, const Identity* identity,
                                                              registry::Registry* registry,
                                                              ClusterMembership* membership) {
  SKIFF_CO_CHECK(co_await registry->store().barrier());
  const ClusterStatus report = co_await membership->report();
  if (!report.quorum) co_return unavailable("failed to list the servers: no quorum");
  std::vector<MemberVersion> members;
  for (const auto& server : report.servers) {
    MemberVersion member{MemberVersion::Role::server, server.name, server.version,
                         ClusterVersions::supported()};
    if (!server.self) member.supported = co_await request_versions(env, identity, server);
    members.push_back(std::move(member));
  }
  for (const std::string& name : report.absent_servers) {
    members.push_back({MemberVersion::Role::server, name, "", unavailable("it is not running")});
  }
  SKIFF_CO_CHECK(co_await add_agent_versions(registry, &members));
  co_return members;
}

Result<ClusterVersion> agreed_cluster_version(std::span<const MemberVersion> members) {
  constexpr std::size_t kMaxNamed = 5;
  ClusterVersion newest = kFirstClusterVersion;
  for (const MemberVersion& member : members) {
    if (member.role != MemberVersion::Role::server || !member.supported) continue;
    newest = std::max(newest, member.supported->newest);
  }
  std::vector<std::string> obstacles;
  for (const MemberVersion& member : members) {
    if (member.supported && member.supported->contains(newest)) continue;
    obstacles.push_back(role_name(member.role) + (" " + member.name) +
                        (member.supported ? " supports " + member.supported->to_string()
                                          : " is in an unknown state"));
  }
  if (obstacles.empty()) return newest;
  if (const std::size_t count = obstacles.size(); count > kMaxNamed) {
    obstacles.resize(kMaxNamed);
    obstacles.push_back(fmt::format("and {} more", count - kMaxNamed));
  }
  return Error{
      Code::conflict,
      fmt::format(
          "not all members support cluster version {}: {}; upgrade and start them, or remove them",
          newest, join(obstacles, ", "))};
}

Task<Result<void>> raise_cluster_version(store::Store* store, ClusterVersion version) {
  SKIFF_CO_TRY(const ClusterVersion current, store::read_cluster_version(*store));
  if (current >= version) co_return Result<void>();
  const auto stored = store->get(store::kClusterVersionKey);
  const auto written = co_await store->commit_one({.key = std::string(store::kClusterVersionKey),
                                                   .value = fmt::to_string(version),
                                                   .expect = stored ? (*stored)->modified : 0});
  // Another command may have raised it first.
  SKIFF_CO_TRY(const ClusterVersion raised, store::read_cluster_version(*store));
  if (!written && raised < version) co_return written.error();
  log::info("membership", "set the cluster version", {{"version", fmt::to_string(version)}});
  co_return Result<void>();
}

}  // namespace skiff::membership
