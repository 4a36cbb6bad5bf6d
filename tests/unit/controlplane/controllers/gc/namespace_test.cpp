#include <catch2/catch_test_macros.hpp>

#include "../manager.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/helpers/conditions.hpp"

namespace namespace_test {

using namespace skiff;
namespace resources = client::resources;

namespace {

using api::ObjectPtr;
using api::Value;
using client::Ref;

// Fails to list the pods of a namespace. Informers, which list all namespaces, still work.
struct NoPodLists final : client::Client {
  explicit NoPodLists(client::Client& inner) : api(inner) {}
  Task<Result<client::List>> list(Ref ref, client::ListOptions options) override {
    if (ref.resource == "pods" && !ref.ns.empty()) co_return Error{Code::expired, "injected"};
    co_return co_await api.list(ref, options);
  }
  Task<Result<ObjectPtr>> get(Ref ref) override { return api.get(ref); }
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(Ref ref,
                                                           client::ListOptions options) override {
    return api.watch(ref, options);
  }
  Task<Result<ObjectPtr>> create(Ref ref, Value object, client::WriteOptions options) override {
    return api.create(ref, object, options);
  }
  Task<Result<ObjectPtr>> update(Ref ref, Value object, client::WriteOptions options) override {
    return api.update(ref, object, options);
  }
  Task<Result<ObjectPtr>> patch(Ref ref, api::PatchType type, Value patch,
                                client::WriteOptions options) override {
    return api.patch(ref, type, patch, options);
  }
  Task<Result<ObjectPtr>> remove(Ref ref, client::DeleteOptions options) override {
    return api.remove(ref, options);
  }
  Task<std::vector<Result<ObjectPtr>>> batch(std::vector<client::Write> writes) override {
    return api.batch(writes);
  }

  client::Client& api;
};

}  // namespace

TEST_CASE("a terminating namespace keeps its other objects while its pods cannot be listed") {
  test::Loop loop;
  test::FakeClient api(loop.env);
  const Value object =
      api::parse_yaml("{metadata: {name: a}, spec: {finalizers: [kubernetes]}}").value();
  for (const Ref& kind :
       {resources::kNamespaces, resources::kSecrets.in("a"), resources::kPods.in("a")}) {
    REQUIRE(api.create_now(kind, object).has_value());
  }
  NoPodLists failing(api);
  const test::Manager manager(loop, failing, {"namespace"});
  REQUIRE(api.remove_now(resources::kNamespaces.at("", "a")).has_value());
  loop.run(1min);
  const ObjectPtr secret = api.find(resources::kSecrets.at("a", "a"));
  CHECK((secret && !secret->deleting()));
  const ObjectPtr ns = api.find(resources::kNamespaces.at("", "a"));
  CHECK(api::is_condition_true(ns->root(), "NamespaceDeletionContentFailure"));
}

TEST_CASE("each resource that a namespace cannot delete is reported") {
  test::Loop loop;
  test::FakeClient api(loop.env);
  const Value object =
      api::parse_yaml("{metadata: {name: a}, spec: {finalizers: [a.test/b]}}").value();
  for (const Ref& kind :
       {resources::kNamespaces, resources::kSecrets.in("a"), resources::kConfigMaps.in("a")}) {
    REQUIRE(api.create_now(kind, object).has_value());
  }
  client::DeleteOptions options;
  options.propagation_policy = "Foreground";  // so that it has to be deleted again
  REQUIRE(api.remove_now(resources::kSecrets.at("a", "a"), options).has_value());
  REQUIRE(api.remove_now(resources::kNamespaces.at("", "a")).has_value());
  api.check_admission = [](std::string_view verb, const Ref& ref) -> std::optional<Error> {
    if (verb != "remove") return std::nullopt;
    return Error{Code::forbidden, ref.resource};
  };
  const test::Manager manager(loop, api, {"namespace"});
  loop.run(6s);
  const ObjectPtr ns = api.find(resources::kNamespaces.at("", "a"));
  CHECK(api::find_condition((*ns)["status"], "NamespaceDeletionContentFailure")["message"]
            .as_string() ==
        "Failed to delete all resource types, 2 remaining: configmaps, secrets");
}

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

}  // namespace namespace_test
