#include <catch2/catch_test_macros.hpp>

#include "skiff/api/controller/controller.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace controller_test {

using namespace skiff;
using namespace client::resources;
using api::corev1::Pod;
using api::corev1::Service;
namespace when = controllers::when;

struct Recorder final : controllers::LoopController {
  using LoopController::LoopController;
  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override {
    log += key.name + " ";
    co_return client::Outcome();
  }
  std::string log;
};

// Each step returns the names that were reconciled after it.
struct Fixture {
  std::string start() {
    controller.start(tasks.group);
    informers.start(tasks.group);
    return settle();
  }
  std::string create(const client::Ref& ref, const char* yaml) {
    REQUIRE(api.create_now(ref.in("n"), api::parse_yaml(yaml).value()));
    return settle();
  }
  std::string patch_pod(const char* yaml) {
    REQUIRE(api.patch_now(kPods.at("n", "p"), api::parse_yaml(yaml).value()));
    return settle();
  }
  std::string delete_pod() {
    REQUIRE(api.remove_now(kPods.at("n", "p")));
    return settle();
  }
  std::string settle() {
    loop.run(1s);
    return std::exchange(controller.log, "");
  }

  test::Loop loop;
  test::FakeClient api{loop.env};
  client::InformerFactory informers{loop.env, api};
  Recorder controller{{loop.env, &api, &informers}, "test"};
  test::Tasks tasks{loop};
};

TEST_CASE("reconciles() covers existing objects, filtered updates and deletions") {
  Fixture f;
  f.controller.enqueue({"", "initial"});
  f.controller.reconciles<Pod>(when::changed([](Pod pod) { return pod.labels()["a"]; }));
  f.create(kPods, "metadata: {name: p}");
  CHECK(f.start() == "initial p ");
  CHECK(f.patch_pod("metadata: {labels: {b: x}}") == "");
  CHECK(f.patch_pod("metadata: {labels: {a: x}}") == "p ");
  CHECK(f.delete_pod() == "p ");
}

TEST_CASE("watches() maps the old and the new version") {
  Fixture f;
  f.controller.watches<Pod>([](Pod pod) { return api::NamespacedName{"", pod.labels()["a"]}; });
  f.start();
  CHECK(f.create(kPods, "metadata: {name: p}") == "");
  CHECK(f.patch_pod("metadata: {labels: {a: one}}") == "one ");
  CHECK(f.patch_pod("metadata: {labels: {a: two}}") == "one two ");
  CHECK(f.delete_pod() == "two ");
}

TEST_CASE("owns() reconciles the old and the new controller of its kind") {
  Fixture f;
  f.controller.owns<Pod>(f.controller.resource<Service>());
  f.create(kServices, "metadata: {name: a}");
  f.create(kServices, "metadata: {name: b}");
  f.create(kPods, "metadata: {name: p}");
  CHECK(f.start() == "");
  const auto set_owner = [&](const std::string& fields) {
    return f.patch_pod(("metadata: {ownerReferences: [{" + fields + "}]}").c_str());
  };
  CHECK(set_owner("kind: Job, name: a, controller: true") == "");
  CHECK(set_owner("kind: Service, name: a") == "");
  CHECK(set_owner("kind: Service, name: a, controller: true") == "a ");
  CHECK(set_owner("kind: Service, name: b, controller: true") == "a b ");
  CHECK(f.delete_pod() == "b ");
}

}  // namespace controller_test
