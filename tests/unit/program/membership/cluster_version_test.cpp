#include "skiff/program/membership/cluster_version.hpp"

#include <catch2/catch_test_macros.hpp>

#include "support/fixture.hpp"

namespace skiff::membership::cluster_version_test {
namespace {

Task<void> follow_version(Clock* clock, store::Store* store, ClusterMembership* membership,
                          std::optional<Error>* result) {
  *result = co_await follow_cluster_version(clock, store, membership);
}

TEST_CASE("cluster versions: ranges") {
  CHECK(ClusterVersions::parse("").value() == ClusterVersions{1, 1});
  CHECK(ClusterVersions::parse("2-10").value().to_string() == "2-10");
  for (const char* text : {"1", "-", "0-1", "2-1", "1-2-3", "a-b", "1-"}) {
    CHECK_FALSE(ClusterVersions::parse(text).has_value());
  }
  const ClusterVersions range{2, 3};
  CHECK(range.check(1).error().message.ends_with("run skiff upgrade finalize"));
  CHECK(range.check(2).has_value());
  CHECK(range.check(4).error().message.ends_with("is permanent"));
}

TEST_CASE("cluster versions: every member must support the new one") {
  using enum MemberVersion::Role;
  const auto outcome = [](MemberVersion::Role role, Result<ClusterVersions> supported) {
    const std::vector<MemberVersion> members{{server, "a", "", ClusterVersions{1, 2}},
                                             {role, "b", "", std::move(supported)}};
    const auto agreed = agreed_cluster_version(members);
    return agreed ? std::to_string(*agreed) : agreed.error().message;
  };
  CHECK(outcome(server, ClusterVersions{1, 2}) == "2");
  CHECK(outcome(agent, ClusterVersions{1, 99}) == "2");
  CHECK(outcome(server, ClusterVersions{1, 1}).find("server b supports 1-1") != std::string::npos);
  CHECK(outcome(agent, ClusterVersions{1, 1}).find("agent b supports 1-1") != std::string::npos);
  CHECK(outcome(server, ClusterVersions{2, 3}).find("server a supports 1-2") != std::string::npos);
  CHECK(outcome(server, unavailable("down")).find("server b is in") != std::string::npos);
}

TEST_CASE("cluster versions: a server neither starts nor continues at an unsupported one") {
  test::Loop loop;
  const auto membership = make_membership(loop.env, {}, {});
  auto store =
      test::finish(loop, store::Store::open(loop.env, store::make_memory_log(), {})).value();
  const auto adopt = [&] {
    return test::finish(loop, adopt_cluster_version(&loop.clock, store.get(), membership.get()));
  };
  const ClusterVersion newest = ClusterVersions::supported().newest;
  REQUIRE(test::ok(adopt()));
  CHECK(store::read_cluster_version(*store).value() == newest);

  std::optional<Error> stopped;
  test::Tasks tasks(loop);
  tasks.group.spawn("follow", follow_version(&loop.clock, store.get(), membership.get(), &stopped));
  loop.run(1s);
  CHECK_FALSE(stopped);
  REQUIRE(test::ok(test::finish(loop, raise_cluster_version(store.get(), newest + 1))));
  loop.run(1s);
  CHECK(stopped);
  CHECK_FALSE(adopt().has_value());
  REQUIRE(test::ok(test::finish(loop, raise_cluster_version(store.get(), newest))));
  CHECK(store::read_cluster_version(*store).value() == newest + 1);
}

}  // namespace
}  // namespace skiff::membership::cluster_version_test
