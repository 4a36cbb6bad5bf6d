// ResourceQuota admission.
#include <catch2/catch_test_macros.hpp>

#include "unit/controlplane/registry/fixture.hpp"

namespace skiff::test::quota_test {
namespace {

using client::resources::kConfigMaps;
using client::resources::kPods;
using client::resources::kResourceQuotas;
using client::resources::kServiceAccounts;

std::string quota(std::string_view hard, std::string_view name = "q") {
  return R"({"metadata":{"name":")" + std::string(name) + R"("},"spec":{"hard":)" +
         std::string(hard) + "}}";
}

std::string named(std::string_view name) {
  return R"({"metadata":{"name":")" + std::string(name) + R"("}})";
}

std::string error_of(const Result<ObjectPtr>& result) {
  return result ? "" : result.error().message;
}

Result<ObjectPtr> patch(Fixture& f, const client::Ref& ref, const Value& change) {
  const client::WriteOptions options;
  return f.run(f.client->patch(ref, api::PatchType::merge, change, options));
}

Result<ObjectPtr> remove(Fixture& f, const client::Ref& ref) {
  const client::DeleteOptions options;
  return f.run(f.client->remove(ref, options));
}

client::Write create_write(const client::Ref& ref, const std::string& json) {
  client::Write write;
  write.ref = ref;
  write.object = parse(json);
  return write;
}

const client::Ref kMaps = kConfigMaps.in("default");

}  // namespace

TEST_CASE("a quota rejects objects above its limit") {
  Fixture f;
  REQUIRE(error_of(f.create(kMaps, named("before"))) == "");
  REQUIRE(error_of(f.create(kResourceQuotas.in("default"), quota(R"({"configmaps":"2"})"))) == "");
  CHECK(error_of(f.create(kMaps, named("a"))) == "");
  const auto refused = f.create(kMaps, named("b"));
  REQUIRE_FALSE(refused.has_value());
  CHECK(refused.error().code == Code::forbidden);
  CHECK(refused.error().message ==
        "configmaps \"b\" is forbidden: exceeded quota: q, requested: configmaps=1, used: "
        "configmaps=2, limited: configmaps=2");
  CHECK(error_of(f.create(kConfigMaps.in("kube-public"), named("b"))) == "");

  SECTION("what is deleted makes room") {
    REQUIRE(error_of(remove(f, kMaps.at("default", "a"))) == "");
    CHECK(error_of(f.create(kMaps, named("b"))) == "");
    CHECK(error_of(f.create(kMaps, named("c"))) != "");
  }
  SECTION("a quota that changes counts from then on") {
    const Value more = parse(R"({"spec":{"hard":{"configmaps":"3"}}})");
    const client::Ref at = kResourceQuotas.at("default", "q");
    REQUIRE(error_of(patch(f, at, more)) == "");
    CHECK(error_of(f.create(kMaps, named("b"))) == "");
    CHECK(error_of(f.create(kMaps, named("c"))) != "");
    REQUIRE(error_of(remove(f, kResourceQuotas.at("default", "q"))) == "");
    CHECK(error_of(f.create(kMaps, named("c"))) == "");
  }
  SECTION("more changes than are kept waiting are counted anew") {
    const client::Ref one = kMaps.at("default", "a");
    for (int i = 0; i < 1100; ++i) {
      const Value data = Value::object({{"data", Value::object({{"n", std::to_string(i)}})}});
      REQUIRE(error_of(patch(f, one, data)) == "");
    }
    REQUIRE(error_of(remove(f, one)) == "");
    CHECK(error_of(f.create(kMaps, named("b"))) == "");
    CHECK(error_of(f.create(kMaps, named("c"))) != "");
  }
}

TEST_CASE("concurrent writes cannot exceed a quota") {
  Fixture f;
  REQUIRE(error_of(f.create(kResourceQuotas.in("default"), quota(R"({"count/configmaps":"3"})"))) ==
          "");
  for (int round = 0; round < 2; ++round) {
    std::vector<client::Write> writes;
    for (int i = 0; i < 5; ++i) {
      writes.push_back(create_write(kMaps, named("m" + std::to_string(i))));
    }
    std::size_t created = 0;
    for (const auto& result : f.run(f.client->batch(std::move(writes)))) created += result ? 1 : 0;
    CHECK(created == (round == 0 ? 3 : 0));
  }
}

TEST_CASE("a failed write releases its quota") {
  Fixture f;
  REQUIRE(error_of(f.create(kResourceQuotas.in("default"), quota(R"({"configmaps":"2"})"))) == "");
  client::WriteOptions dry;
  dry.dry_run = true;
  for (int i = 0; i < 3; ++i) {
    CHECK(error_of(f.run(f.client->create(kMaps, parse(named("dry")), dry))) == "");
  }
  REQUIRE(error_of(f.create(kMaps, named("a"))) == "");
  for (int i = 0; i < 3; ++i) {
    CHECK(error_of(f.create(kMaps, named("a"))) == "configmaps \"a\" already exists");
  }
  CHECK(error_of(f.create(kMaps, named("b"))) == "");
}

TEST_CASE("CPU quotas apply to pods") {
  Fixture f;
  REQUIRE(error_of(f.create(kServiceAccounts.in("default"), named("default"))) == "");
  REQUIRE(error_of(f.create(kResourceQuotas.in("default"), quota(R"({"cpu":"1","pods":"5"})"))) ==
          "");
  const auto pod = [](std::string_view name, std::string_view resources) {
    return R"({"metadata":{"name":")" + std::string(name) +
           R"("},"spec":{"containers":[{"name":"c","image":"i","resources":)" +
           std::string(resources) + "}]}}";
  };
  const client::Ref pods = kPods.in("default");
  CHECK(error_of(f.create(pods, pod("a", "{}"))) ==
        "pods \"a\" is forbidden: failed quota: q: must specify cpu for: c");
  CHECK(error_of(f.create(pods, pod("a", R"({"requests":{"cpu":"600m"}})"))) == "");
  CHECK(error_of(f.create(pods, pod("b", R"({"requests":{"cpu":"500m"}})"))) ==
        "pods \"b\" is forbidden: exceeded quota: q, requested: cpu=500m, used: cpu=600m, limited: "
        "cpu=1");

  // Neither a new scope nor a resize evades the demand for limits.
  const auto demand = [&](const std::string& name, const std::string& scope) {
    return error_of(f.create(kResourceQuotas.in("default"),
                             R"({"metadata":{"name":")" + name +
                                 R"("},"spec":{"hard":{"limits.cpu":"9"},"scopes":[")" + scope +
                                 R"("]}})"));
  };
  const client::Ref a = kPods.at("default", "a");
  REQUIRE(demand("timed", "Terminating") == "");
  CHECK(error_of(patch(f, a, parse(R"({"spec":{"activeDeadlineSeconds":9}})")))
            .ends_with("timed: must specify limits.cpu for: c"));
  REQUIRE(demand("other", "NotTerminating") == "");
  CHECK(error_of(patch(f, a, parse(R"({"metadata":{"labels":{"a":"b"}}})"))) == "");
  CHECK(error_of(patch(f, a.sub("resize"), parse(pod("a", R"({"requests":{"cpu":"700m"}})"))))
            .ends_with("other: must specify limits.cpu for: c"));
  REQUIRE(error_of(remove(f, kResourceQuotas.at("default", "other"))) == "");

  // A pod that has ended uses nothing.
  const Value ended = parse(R"({"status":{"phase":"Succeeded"}})");
  const client::Ref status = kPods.at("default", "a").sub("status");
  REQUIRE(error_of(patch(f, status, ended)) == "");
  CHECK(error_of(f.create(pods, pod("b", R"({"requests":{"cpu":"500m"}})"))) == "");
}

}  // namespace skiff::test::quota_test
