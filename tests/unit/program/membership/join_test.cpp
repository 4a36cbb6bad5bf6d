#include "skiff/program/membership/join.hpp"

#include <catch2/catch_test_macros.hpp>

#include "raft_membership.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "support/fixture.hpp"

namespace join_test {

using namespace skiff;
using namespace skiff::membership;
using namespace skiff::test;

TEST_CASE("servers of one cluster must agree on its CIDRs") {
  daemon::NodeOptions local;
  daemon::NodeOptions cluster;
  CHECK(ok(check_settings(local.shared_settings(), cluster.shared_settings())));
  CHECK(ok(check_settings(api::Value::object({{"cluster-cidr", "FD00:0042::/56"}}),
                          api::Value::object({{"cluster-cidr", "fd00:42::/56"}}))));
  cluster.cluster.service_cidr = *netlink::Ranges::parse("10.96.0.0/16");
  const auto differs = check_settings(local.shared_settings(), cluster.shared_settings());
  REQUIRE_FALSE(differs.has_value());
  CHECK(differs.error().message ==
        "this cluster was started with --service-cidr 10.96.0.0/16, and this server "
        "has 10.43.0.0/16; use the cluster's value");
}

TEST_CASE("a server's identity is persisted and corruption is reported") {
  const Directory directory;
  CHECK(RaftMemberState::read(directory.path).error().code == Code::not_found);
  const RaftMemberState m{"alpha", 12345678901234567890ULL, true, false, false};
  REQUIRE(ok(m.write(directory.path)));
  const auto again = RaftMemberState::read(directory.path);
  REQUIRE(ok(again));
  CHECK(again->name == "alpha");
  CHECK(again->id == m.id);
  CHECK(again->joined_existing);
  CHECK_FALSE(again->removed);
  for (const char* text : {"", "{", "{}", "[]", R"({"name":"a","id":"none"})"}) {
    REQUIRE(ok(files::write_private(directory.path + "/server.json", text)));
    const auto corrupt = RaftMemberState::read(directory.path);
    REQUIRE_FALSE(corrupt.has_value());
    CHECK(corrupt.error().message.find("server.json is corrupt") != std::string::npos);
  }
}

TEST_CASE("cluster flags are checked against the data directory") {
  struct Row {
    RaftMemberState state;
    bool cluster_reset;
    const char* server;
    const char* message;
  };
  const Row rows[] = {
      {{"n", 7, true, false, true}, false, "", "this server was removed from its cluster"},
      {{"other", 7, false, false, false},
       false,
       "",
       "this data directory belongs to server other;"},
      {{"n", 7, true, true, false}, false, "", "this server has not finished joining"},
      {{"n", 7, true, true, false}, false, "https://127.0.0.1:1", "--token is required to join"},
      {{}, true, "", "/tmp"},
      {{}, false, "https://127.0.0.1:1", "--token is required to join"},
  };
  for (const Row& row : rows) {
    Loop loop;
    const Directory directory;
    if (row.state.id != 0) REQUIRE(ok(row.state.write(directory.path)));
    membership::Options options;
    options.cluster_reset = row.cluster_reset;
    options.join.server = row.server;
    RaftMembership cluster(loop.env, {.data_dir = directory.path, .node_name = "n"}, options);
    const auto refused = finish(loop, cluster.prepare());
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().message.starts_with(row.message));
  }
  // A server whose data directory already holds a cluster cannot join another.
  Loop loop;
  const Directory directory;
  REQUIRE(ok(files::write_private(directory.path + "/state.db", "x")));
  membership::Options options;
  options.join.server = "https://127.0.0.1:1";
  options.join.token = "t";
  RaftMembership cluster(loop.env, {.data_dir = directory.path, .node_name = "n"}, options);
  const auto refused = finish(loop, cluster.prepare());
  REQUIRE_FALSE(refused.has_value());
  CHECK(refused.error().message.find("already contains a cluster") != std::string::npos);
  CHECK_FALSE(std::filesystem::exists(directory.path + "/server.json"));
}

}  // namespace join_test
