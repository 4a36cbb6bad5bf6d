#include <catch2/catch_test_macros.hpp>

#include "../manager.hpp"
#include "skiff/api/codec.hpp"

using namespace skiff;
namespace resources = client::resources;

TEST_CASE("a terminating namespace is not listed again for each pod that ends") {
  constexpr int kPods = 1000;
  test::Loop loop;
  test::FakeClient api(loop.env);
  const auto create = [&api](const client::Ref& kind, const std::string& text) {
    REQUIRE(api.create_now(kind, api::parse_yaml(text).value()).has_value());
  };
  const client::Ref ns = resources::kNamespaces.at("", "a");
  create(resources::kNamespaces, "{metadata: {name: a}, spec: {finalizers: [kubernetes]}}");
  create(resources::kSecrets.in("a"), "{metadata: {name: s}}");
  for (int i = 0; i < kPods; ++i) {
    create(resources::kPods.in("a"),
           fmt::format("{{metadata: {{name: p{}}}, spec: {{nodeName: node}}}}", i));
  }
  create(resources::kPods.in("b"), "{metadata: {name: other}}");
  const test::Manager manager(loop, api, {"namespace"});
  REQUIRE(api.remove_now(ns).has_value());
  loop.run(6s);

  client::DeleteOptions now;
  now.grace_period_seconds = 0;
  for (const api::ObjectPtr& pod : api.all(resources::kPods.in("a"))) {
    REQUIRE(api.all(resources::kSecrets).size() == 1);
    REQUIRE(pod->deleting());
    REQUIRE(api.remove_now(resources::kPods.at(pod->key()), now).has_value());
    loop.run(20ms);
  }
  // The end of the last pod is noticed at once.
  CHECK(api.find(ns) == nullptr);
  // Six checks in these 21 seconds each list the pods twice.
  CHECK(test::examined_objects(loop, "namespace") <= 12 * kPods);
}
