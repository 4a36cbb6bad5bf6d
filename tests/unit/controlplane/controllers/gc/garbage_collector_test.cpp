#include <catch2/catch_test_macros.hpp>

#include "skiff/api/codec.hpp"
#include "unit/controlplane/controllers/manager.hpp"

namespace garbage_collector_test {

using namespace skiff;

TEST_CASE("an owner is found after its kind is recreated with another plural") {
  test::Loop loop;
  test::FakeClient server(loop.env);
  const test::Manager manager(loop, server, {"garbagecollector"});
  const auto create = [&](const client::Ref& at, const std::string& text) {
    REQUIRE(server.create_now(at, api::parse_yaml(text).value()).has_value());
    loop.run(1s);
  };
  const client::Ref definitions{"apiextensions.k8s.io", "v1", "customresourcedefinitions"};
  const auto define = [&](const std::string& plural) {
    create(definitions,
           "{metadata: {name: " + plural + ".a.test}, spec: {names: {plural: " + plural +
               ", kind: Index}, group: a.test, scope: Cluster, versions: [{name: v1, served: "
               "true}]}, status: {conditions: [{type: Established, status: 'True'}]}}");
  };
  define("indexes");
  REQUIRE(server.remove_now(definitions.at("", "indexes.a.test")).has_value());
  define("indices");
  const client::Ref indices{"a.test", "v1", "indices"};
  create(indices, "{metadata: {name: owner, uid: u1}}");
  const client::Ref dependent = client::resources::kConfigMaps.at("a", "dependent");
  create(dependent,
         "{metadata: {name: dependent, ownerReferences: [{apiVersion: a.test/v1, kind: Index, "
         "name: owner, uid: u1}]}}");
  CHECK(server.find(dependent));
}

TEST_CASE("forgetting a resource that is not served keeps the dependents of its objects") {
  using namespace client::resources;
  test::Loop loop;
  test::FakeClient server(loop.env);
  const test::Manager manager(loop, server, {"garbagecollector"});
  const auto create = [&](const client::Ref& at, const std::string& text) {
    REQUIRE(server.create_now(at, api::parse_yaml(text).value()).has_value());
    loop.run(1s);
  };
  const auto definition = [](const std::string& plural, const std::string& kind, bool served) {
    return "{metadata: {name: " + plural + ".a.test}, spec: {names: {plural: " + plural +
           ", kind: " + kind + "}, group: a.test, scope: Cluster, versions: [{name: v1, served: " +
           (served ? "true" : "false") +
           "}]}, status: {conditions: [{type: Established, status: 'True'}]}}";
  };
  const auto retire = [&](const std::string& plural, const std::string& kind, bool deleted) {
    create(kCustomResourceDefinitions, definition(plural, kind, true));
    const client::Ref at = kCustomResourceDefinitions.at("", plural + ".a.test");
    const api::Value unserved = api::parse_yaml(definition(plural, kind, false)).value();
    REQUIRE((deleted ? server.remove_now(at).has_value()
                     : server.update_now(at, unserved).has_value()));
    loop.run(1s);
  };
  const auto add_dependent = [&](const std::string& name, const std::string& kind) {
    create(kConfigMaps.in("a"), "{metadata: {name: " + name +
                                    ", ownerReferences: [{apiVersion: a.test/v1, kind: " + kind +
                                    ", name: owner, uid: " + name + "}]}}");
    return kConfigMaps.at("a", name);
  };
  retire("indexes", "Index", false);
  retire("indices", "Index", true);
  retire("ships", "Ship", true);
  CHECK_FALSE(server.find(add_dependent("remembered", "Ship")));
  const client::Ref dependent = add_dependent("dependent", "Index");
  for (int i = 0; i < 130; ++i) retire(fmt::format("k{}s", i), fmt::format("K{}", i), false);
  CHECK(server.find(dependent));
  CHECK(server.find(add_dependent("forgotten", "Ship")));  // its place was reused
}

TEST_CASE("dependents are examined again when their owners can be") {
  using namespace client::resources;
  test::Loop loop;
  test::FakeClient server(loop.env);
  const test::Manager manager(loop, server, {"garbagecollector"});
  const auto create = [&](const client::Ref& at, const std::string& text) {
    REQUIRE(server.create_now(at, api::parse_yaml(text).value()).has_value());
    loop.run(1s);
  };
  const auto add_dependent = [&](const char* ns, const std::string& type) {
    create(kSecrets.in(ns),
           "metadata: {name: d, ownerReferences: [{name: o, uid: u1, blockOwnerDeletion: true, " +
               type + "}]}");
    return kSecrets.at(ns, "d");
  };
  create(kConfigMaps.in("a"), "metadata: {name: o, uid: u1}");
  const client::Ref valid = add_dependent("a", "apiVersion: v0, kind: ConfigMap");

  SECTION("a verified owner does not count in another namespace") {
    CHECK_FALSE(server.find(add_dependent("b", "apiVersion: v1, kind: ConfigMap")));
    CHECK(server.find(valid));
    loop.run(5s);
    const auto events = server.all(kEvents);
    REQUIRE(events.size() == 1);
    CHECK(events[0]->root()["reason"].as_string() == "OwnerRefInvalidNamespace");
  }
  SECTION("the version in a reference need not be served") {
    const std::size_t lists = server.lists;
    REQUIRE(server.remove_now(kConfigMaps.at("a", "o")).has_value());
    loop.run(1s);
    CHECK_FALSE(server.find(valid));
    CHECK(server.lists == lists);  // no other namespace is searched for a deleted owner
  }
  SECTION("the owner's kind is defined later") {
    const client::Ref early = add_dependent("b", "apiVersion: a.test/v1, kind: Ship");
    CHECK(server.find(early));
    create(kCustomResourceDefinitions, R"(
metadata: {name: ships.a.test}
spec: {names: {plural: ships, kind: Ship}, group: a.test, versions: [{name: v1, served: true}]}
status: {conditions: [{type: Established, status: 'True'}]})");
    CHECK_FALSE(server.find(early));
  }
  SECTION("only a relist shows that the last reference was removed") {
    server.watches_are_silent = true;
    REQUIRE(server.patch_now(valid, api::parse_yaml("metadata: {ownerReferences: null}").value())
                .has_value());
    server.watches_are_silent = false;
    server.break_watches({Code::expired, "injected"}, true);
    client::DeleteOptions options;
    options.propagation_policy = "Foreground";
    REQUIRE(server.remove_now(kConfigMaps.at("a", "o"), options).has_value());
    loop.run(1min);
    CHECK_FALSE(server.find(kConfigMaps.at("a", "o")));
  }
}

TEST_CASE("a kind that cannot be listed stops neither garbage collection nor other quotas") {
  using namespace client::resources;
  test::Loop loop;
  test::FakeClient server(loop.env);
  server.list_errors["ships"] = {Code::internal, "the conversion webhook failed"};
  const auto create = [&](const client::Ref& at, const char* text) {
    REQUIRE(server.create_now(at, api::parse_yaml(text).value()).has_value());
  };
  create(kCustomResourceDefinitions, R"(
metadata: {name: ships.a.test}
spec:
  names: {plural: ships, kind: Ship}
  group: a.test
  scope: Namespaced
  versions: [{name: v1, served: true}]
status: {conditions: [{type: Established, status: 'True'}]})");
  for (const char* ns : {"a", "b", "c", "d"})
    create(kResourceQuotas.in(ns),
           "{metadata: {name: q}, spec: {hard: {count/ships.a.test: '1', pods: '1'}}}");
  create(kResourceQuotas.in("z"), "{metadata: {name: q}, spec: {hard: {pods: '1'}}}");
  create(kConfigMaps.in("a"),
         "metadata: {name: m, ownerReferences: [{apiVersion: v1, kind: Pod, name: p, uid: u1}]}");
  const test::Manager manager(loop, server, {"garbagecollector", "resourcequota"});
  loop.run(20s);
  CHECK(server.find(kResourceQuotas.at("z", "q"))->root()["status"].has("used"));
  CHECK(api::to_json(server.find(kResourceQuotas.at("a", "q"))->root()["status"]["used"]) ==
        R"({"pods":"0"})");
  CHECK(server.find(kConfigMaps.at("a", "m")));
  loop.run(2min);
  CHECK_FALSE(server.find(kConfigMaps.at("a", "m")));
}

TEST_CASE("deleting a CRD without a served version deletes its objects and their dependents") {
  using namespace client::resources;
  test::Loop loop;
  test::FakeClient server(loop.env);
  const test::Manager manager(loop, server, {"garbagecollector", "customresourcedefinition"});
  const auto create = [&](const client::Ref& at, const char* text) {
    REQUIRE(server.create_now(at, api::parse_yaml(text).value()).has_value());
    loop.run(1s);
  };
  create(kCustomResourceDefinitions, R"(
metadata: {name: ships.a.test, finalizers: [customresourcecleanup.apiextensions.k8s.io]}
spec: {names: {plural: ships, kind: Ship}, group: a.test, versions: [{name: v1, storage: true}]})");
  const client::Ref ships{"a.test", "v1", "ships"};
  create(ships, "metadata: {name: s, uid: u1}");
  create(kSecrets.in("a"),
         "metadata: {name: d, ownerReferences: [{apiVersion: a.test/v1, kind: Ship, name: s, uid: "
         "u1}]}");
  REQUIRE(server.remove_now(kCustomResourceDefinitions.at("", "ships.a.test")).has_value());
  loop.run(1min);
  CHECK(server.all(ships).empty());
  CHECK(server.all(kSecrets).empty());
}

}  // namespace garbage_collector_test
