// Writes whose objects, budgets or quotas change while they are admitted or committed.
#include <catch2/catch_test_macros.hpp>

#include "unit/controlplane/registry/fixture.hpp"

namespace skiff::test::races_test {
namespace {

using Type = client::Write::Type;
using Codes = std::multiset<Code>;

const client::Ref kPods = client::resources::kPods.in("default");
const client::Ref kMaps = client::resources::kConfigMaps.in("default");
const client::Ref kServices = client::resources::kServices.in("default");
const client::Ref kBudgets{"policy", "v1", "poddisruptionbudgets", "default", "", ""};

Value yaml(const std::string& text) { return api::parse_yaml(text).value(); }

// The writes that start() begins wait in a validating hook until finish().
// Meanwhile, the other methods write through the leader.
struct Server final : Fixture {
  explicit Server(const registry::Options& options = {}) : Fixture(options) {
    add(client::resources::kServiceAccounts.in("default"), "metadata: {name: default}");
  }

  void start(Type type, const client::Ref& ref, const std::string& body, std::string uid = "") {
    std::vector<client::Write> writes(1);
    writes[0].type = type;
    writes[0].ref = ref;
    writes[0].object = yaml(body);
    writes[0].delete_options.uid = std::move(uid);
    settle();
    ++running;
    webhook.slow = true;
    asio::co_spawn(io, client->batch(std::move(writes)),
                   [this](const std::exception_ptr&, const std::vector<Result<ObjectPtr>>& done) {
                     if (!done.at(0)) errors.insert(done[0].error().code);
                     --running;
                   });
    settle();
    webhook.slow = false;
  }
  // Returns the errors.
  Codes finish() {
    webhook.slow = true;
    while (running > 0) step();
    webhook.slow = false;
    return std::exchange(errors, {});
  }

  ObjectPtr add(const client::Ref& ref, const std::string& body) {
    return run(client_of(0).create(ref, yaml(body), {})).value();
  }
  void patch(const client::Ref& ref, const std::string& body) {
    run(client_of(0).patch(ref, api::PatchType::merge, yaml(body), {})).value();
  }
  void remove(const client::Ref& ref) { run(client_of(0).remove(ref, {})).value(); }
  std::string add_pod(const std::string& name) {
    const ObjectPtr pod =
        add(kPods, "{metadata: {name: " + name + "}, spec: {containers: [{name: c, image: i}]}}");
    patch(kPods.at("default", name).sub("status"),
          "status: {phase: Running, conditions: [{type: Ready, status: 'True'}]}");
    return pod->uid();
  }
  void add_budget(const std::string& allowed) {
    add(kBudgets, "{metadata: {name: b}, spec: {selector: {}, minAvailable: 1}}");
    patch(kBudgets.at("default", "b").sub("status"),
          "status: {observedGeneration: 1, disruptionsAllowed: " + allowed + "}");
  }
  void evict(const std::string& name) {
    start(Type::create, kPods.at("default", name).sub("eviction"),
          "metadata: {name: " + name + "}");
  }

  int running = 0;
  Codes errors;
};

}  // namespace

TEST_CASE("race: an eviction uses the budget as it is after admission") {
  Server s;
  for (const char* name : {"a", "b", "c"}) s.add_pod(name);
  SECTION("concurrent evictions") {
    s.add_budget("1");
    for (const char* name : {"a", "b", "c"}) s.evict(name);
    CHECK(s.finish() == Codes{Code::too_many_requests, Code::too_many_requests});
    CHECK(s.webhook.slow_calls == 3);
    CHECK((*s.get(kBudgets.at("default", "b")).value())["status"]["disruptedPods"].size() == 1);
  }
  SECTION("a new budget") {
    s.evict("a");
    s.add_budget("0");
    CHECK(s.finish() == Codes{Code::too_many_requests});
  }
  SECTION("a webhook sees an eviction that the budget refuses") {
    s.add_budget("0");
    s.evict("a");
    CHECK(s.finish() == Codes{Code::too_many_requests});
    CHECK(s.webhook.slow_calls == 1);
  }
  SECTION("a deleted pod is not charged") {
    s.add_budget("1");
    s.evict("a");
    s.evict("b");
    s.remove(kPods.at("default", "a"));
    CHECK(s.finish() == Codes{Code::not_found});
  }
}

TEST_CASE("race: a pod that becomes ready during its eviction is protected by its budget") {
  Server s;
  s.add_budget("0");
  int between_commits = 0;
  // The eviction has a growing head start, until it ends before the patch begins.
  bool ended_first = false;
  for (int steps = 0; !ended_first; ++steps) {
    const std::string name = fmt::format("p{}", steps);
    const client::Ref pod = kPods.at("default", name), status = pod.sub("status");
    s.add_pod(name);
    s.patch(status, "status: {phase: Pending}");
    s.settle();
    std::optional<Result<ObjectPtr>> eviction;
    asio::co_spawn(
        s.io, s.client->create(pod.sub("eviction"), yaml("metadata: {name: " + name + "}"), {}),
        [&](const std::exception_ptr&, Result<ObjectPtr> done) { eviction = std::move(done); });
    for (int i = 0; i < steps && !eviction; ++i) s.step();
    ended_first = eviction.has_value();
    const Value patch = yaml("status: {phase: Running}");
    const auto running = s.run(s.client_of(0).patch(status, api::PatchType::merge, patch, {}));
    while (!eviction) s.step();
    INFO("steps: " << steps);
    if (running && !(*running)->deleting()) {
      if ((*running)->json().find("DisruptionTarget") != std::string::npos) ++between_commits;
      CHECK(eviction->error().code == Code::too_many_requests);
      CHECK(s.get(pod));
    } else {
      CHECK(*eviction);
    }
  }
  // On one server, the second step takes the pod's lock before any other write.
  if (s.client != &s.client_of(0)) CHECK(between_commits > 0);
}

TEST_CASE("race: a write that names a UID does not change another object of that name") {
  Server s;
  const client::Ref pod = kPods.at("default", "a");
  const std::string uid = s.add_pod("a");
  const std::string metadata = "metadata: {name: a, labels: {a: b}, uid: " + uid + "}\n";
  const std::string spec = "spec: " + api::to_json((*s.get(pod).value())["spec"]);
  s.start(Type::update, pod, metadata + spec);
  s.start(Type::update, pod.sub("status"), metadata + "status: {phase: Failed}");
  s.start(Type::create, pod.sub("binding"), metadata + "target: {name: node}");
  s.start(Type::create, pod.sub("eviction"),
          metadata + "deleteOptions: {preconditions: {uid: " + uid + "}}");
  s.start(Type::remove, pod, "{}", uid);
  s.start(Type::patch, pod, metadata);
  REQUIRE(s.running == 6);
  s.remove(pod);
  s.add_pod("a");
  const std::string revision = s.run(s.client_of(0).get(pod)).value()->resource_version();
  const Codes errors = s.finish();
  CHECK(errors.count(Code::conflict) == 5);
  CHECK(errors.count(Code::invalid) == 1);
  CHECK(fmt::to_string(s.store->revision()) == revision);
}

TEST_CASE("race: a write is repeated from the request") {
  Server s;
  const client::Ref service = kServices.at("default", "a");
  const std::string body = "{metadata: {name: a}, spec: {type: NodePort, ports: [{port: 80}]}}";
  s.add(kServices, "{metadata: {name: a}, spec: {ports: [{port: 80}]}}");
  s.start(Type::update, service, body);
  s.remove(service);
  const ObjectPtr recreated = s.add(kServices, body);
  CHECK(s.finish().empty());
  CHECK((*s.get(service).value())["spec"] == (*recreated)["spec"]);
}

TEST_CASE("race: nothing is created in a namespace that is deleted during admission") {
  Server s;
  s.add(client::resources::kNamespaces, "metadata: {name: other}");
  s.start(Type::create, kMaps.in("other"), "metadata: {name: a}");
  s.remove(client::resources::kNamespaces.at("", "other"));
  CHECK(s.finish() == Codes{Code::forbidden});
}

TEST_CASE("race: a write does not release the quota of another with the same name") {
  Server s;
  s.add(client::resources::kResourceQuotas.in("default"),
        "{metadata: {name: q}, spec: {hard: {requests.storage: 10}}}");
  int created = 0, ended = 0;
  for (const auto& [name, size] : {std::pair("a", "8"), {"a", "1"}, {"b", "8"}}) {
    Value claim = yaml("spec: {accessModes: [ReadWriteOnce]}");
    claim.member("metadata").set("name", name);
    claim.member("spec").member("resources").member("requests").set("storage", size);
    const client::Ref claims = client::resources::kPersistentVolumeClaims.in("default");
    asio::co_spawn(s.io, s.client->create(claims, claim, {}),
                   [&](const std::exception_ptr&, const Result<ObjectPtr>& result) {
                     created += result ? 1 : 0;
                     ++ended;
                   });
  }
  while (ended < 3) s.step();
  CHECK(created == 1);
}

TEST_CASE("race: a burst of writes fills a quota exactly") {
  Server s;
  s.add(client::resources::kResourceQuotas.in("default"),
        "{metadata: {name: q}, spec: {hard: {configmaps: 60}}}");
  for (const auto& result :
       s.create_all(kMaps, std::vector(100, yaml("metadata: {generateName: a}")))) {
    if (!result) s.errors.insert(result.error().code);
  }
  CHECK(s.errors.size() == 40);
  CHECK(s.errors.count(Code::forbidden) == 40);
}

TEST_CASE("race: writes far below a quota do not conflict") {
  Server s;
  s.add(client::resources::kResourceQuotas.in("default"),
        "{metadata: {name: q}, spec: {hard: {configmaps: 60}}}");
  s.settle();
  s.webhook.slow = true;
  for (const auto& result :
       s.create_all(kMaps, std::vector(50, yaml("metadata: {generateName: a}")))) {
    CHECK(result.has_value());
  }
  CHECK(s.webhook.slow_calls == 50);
}

TEST_CASE("race: a pod can be read as terminating during the pause of its deletion") {
  Server s;
  s.webhook.pauses_deletions = true;
  s.add_pod("a");
  const client::Ref pod = kPods.at("default", "a");
  s.start(Type::remove, pod, "{}");
  s.run(s.clock.sleep_for(30s));
  CHECK(s.get(pod).value()->deleting());
  CHECK(s.finish().empty());
  CHECK(s.get(pod).error().code == Code::not_found);
}

TEST_CASE("race: a write in admission holds no node port") {
  Server s;
  const std::string service =
      "{metadata: {generateName: a}, spec: {type: NodePort, ports: [{port: 80, nodePort: 30080}]}}";
  s.start(Type::create, kServices, service);
  s.add(kServices, service);
  CHECK(s.finish() == Codes{Code::invalid});
}

}  // namespace skiff::test::races_test
