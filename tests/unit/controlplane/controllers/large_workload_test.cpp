// Controllers that act on the pods and volumes of a large workload must not scan all of them for
// each change.
#include <catch2/catch_test_macros.hpp>

#include "manager.hpp"
#include "objects.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory.hpp"
#include "writes.hpp"

namespace large_workload_test {

using namespace skiff;
using namespace skiff::controllers;
namespace resources = client::resources;

namespace {

const client::Ref kPods = resources::kPods.in("a");
const client::Ref kClaims = resources::kPersistentVolumeClaims.in("a");
const client::Ref kSet = resources::kStatefulSets.at("a", "web");

struct Cluster {
  Cluster() { log::set_level(log::Level::off); }

  ObjectPtr create(const client::Ref& kind, const std::string& text) {
    return api.create_now(kind, api::parse_yaml(text).value()).value();
  }
  void patch(const client::Ref& at, const std::string& text) {
    REQUIRE(api.patch_now(at, api::parse_yaml(text).value()).has_value());
  }
  ObjectPtr create_set(int replicas, const std::string& finalizers) {
    return create(resources::kStatefulSets.in("a"),
                  fmt::format("{{apiVersion: apps/v1, kind: StatefulSet, metadata: {{name: web, "
                              "finalizers: [{}]}}, spec: {{replicas: {}, podManagementPolicy: "
                              "Parallel, selector: {{matchLabels: {{app: web}}}}, template: "
                              "{{metadata: {{labels: {{app: web}}}}, spec: {{}}}}}}}}",
                              finalizers, replicas));
  }
  void create_volume(int i, const std::string& spec) {
    create(resources::kPersistentVolumes,
           fmt::format("{{metadata: {{name: v{}}}, status: {{phase: Available}}, spec: {{{}}}}}", i,
                       spec));
  }

  test::Loop loop;
  test::FakeClient api{loop.env};
};

client::Ref pod(int ordinal) { return kPods.at("a", fmt::format("web-{}", ordinal)); }

}  // namespace

TEST_CASE("PodGC examines only the finished pods that it deletes, the oldest first") {
  Cluster c;
  const int limit = static_cast<int>(Options().terminated_pods);
  c.create(resources::kNodes, "metadata: {name: node}");
  const auto finish = [&c](int i) {
    c.create(kPods, fmt::format("{{metadata: {{name: web-{}}}, spec: {{nodeName: node}}}}", i));
    c.patch(pod(i).sub("status"), "status: {phase: Succeeded}");
  };
  finish(limit);  // the oldest, but not the first by name
  c.loop.run(2s);
  for (int i = 1; i < limit; ++i) finish(i);
  const test::Manager manager(c.loop, c.api, {"podgc"});
  c.loop.run(2s);
  REQUIRE(c.api.find(pod(limit)));

  finish(0);
  c.loop.run(2s);
  CHECK_FALSE(c.api.find(pod(limit)));
  CHECK(std::ssize(c.api.all(kPods)) == limit);
  CHECK(test::examined_objects(c.loop, "podgc") == 1);
}

TEST_CASE("PodGC keeps fewer finished pods with little memory") {
  const MemoryMonitor memory([] { return std::size_t{16} << 20U; });
  Cluster c;
  c.create(resources::kNodes, "metadata: {name: node}");
  for (int i = 0; i < 70; ++i) {
    c.create(kPods, fmt::format("{{metadata: {{name: web-{}}}, spec: {{nodeName: node}}}}", i));
    c.patch(pod(i).sub("status"), "status: {phase: Succeeded}");
  }
  const test::Manager manager(c.loop, c.api, {"podgc"});
  c.loop.run(2s);
  CHECK(c.api.all(kPods).size() == 64);
}

TEST_CASE("PodGC deletes from the namespace whose finished pods take the most memory") {
  const MemoryMonitor memory([] { return std::size_t{16} << 20U; });  // for 64 small pods
  Cluster c;
  c.create(resources::kNodes, "metadata: {name: node}");
  const auto finish = [&c](const std::string& ns, int count, std::size_t padding) {
    for (int i = 0; i < count; ++i) {
      const client::Ref at = resources::kPods.at(ns, fmt::format("p{}", i));
      c.create(resources::kPods.in(ns),
               fmt::format("{{metadata: {{name: {}}}, spec: {{nodeName: node, hostname: x{}}}}}",
                           at.name, std::string(padding, 'x')));
      c.patch(at.sub("status"), "status: {phase: Failed}");
    }
    c.loop.run(2s);
  };
  const test::Manager manager(c.loop, c.api, {"podgc"});
  finish("quiet", 4, 0);
  SECTION("by their number") {
    finish("a", 100, 0);
    CHECK(c.api.all(kPods).size() == 60);
  }
  SECTION("by their size") {
    finish("a", 4, 900'000);
    CHECK(c.api.all(kPods).size() == 2);
  }
  CHECK(c.api.all(resources::kPods.in("quiet")).size() == 4);
  const auto events = c.api.all(resources::kEvents.in("a"));
  REQUIRE(events.size() == 1);
  CHECK((*events[0])["reason"].as_string() == "TooManyFinishedPods");
  CHECK(c.api.all(resources::kEvents.in("quiet")).empty());
}

TEST_CASE("PodGC deletes only the excess from namespaces that hold equally much") {
  const MemoryMonitor memory([] { return std::size_t{16} << 20U; });
  Cluster c;
  for (int i = 0; i < 70; ++i) {
    const client::Ref pods = resources::kPods.in(fmt::format("n{}", i));
    c.create(pods, "metadata: {name: p}");
    c.patch(pods.at(pods.ns, "p").sub("status"), "status: {phase: Succeeded}");
  }
  const test::Manager manager(c.loop, c.api, {"podgc"});
  c.loop.run(2s);
  CHECK(c.api.all(resources::kPods).size() == 64);
}

TEST_CASE("a large Service shows a single change soon, and continuous changes in few writes") {
  Cluster c;
  c.create(resources::kNodes, "metadata: {name: node}");
  c.create(resources::kServices.in("a"),
           "{metadata: {name: web}, spec: {selector: {app: web}, ipFamilies: [IPv4], clusterIP: "
           "10.43.0.9, ports: [{port: 80}]}}");
  for (int i = 0; i < 250; ++i) {
    c.create(kPods, fmt::format("{{metadata: {{name: web-{}, labels: {{app: web}}}}, spec: "
                                "{{nodeName: node}}, status: {{podIP: 10.42.0.{}}}}}",
                                i, i));
  }
  const test::Manager manager(c.loop, c.api, {"endpoints"});
  c.loop.run(5s);
  const auto ready_addresses = [&] {
    const ObjectPtr endpoints = c.api.find(resources::kEndpoints.at("a", "web"));
    return corev1::Endpoints(endpoints->root()).subsets()[0].addresses().size();
  };
  std::set<std::size_t> states;
  for (int i = 0; i < 100; ++i) {
    c.patch(pod(i).sub("status"), "status: {conditions: [{type: Ready, status: 'True'}]}");
    c.loop.run(11ms);
    states.insert(ready_addresses());
  }
  CHECK(*states.begin() == 1);
  CHECK(states.size() == 5);
  c.loop.run(250ms);
  CHECK(ready_addresses() == 100);
}

TEST_CASE("the PVC binder does not examine bound volumes") {
  Cluster c;
  for (int i = 0; i < 100; ++i) c.create_volume(i, "claimRef: {namespace: b, name: other}");
  c.create_volume(100, "");
  c.create(kClaims, "metadata: {name: data}");
  const test::Manager manager(c.loop, c.api, {"persistentvolume-binder"});
  c.loop.run(5s);
  CHECK((*c.api.find(kClaims.at("a", "data")))["spec"]["volumeName"].as_string() == "v100");
  CHECK(test::examined_objects(c.loop, "persistentvolume-binder") == 1);
}

TEST_CASE("a pod that the cache lacks still protects its PVC") {
  Cluster c;
  c.create(kClaims, "metadata: {name: data}");
  const test::Manager manager(c.loop, c.api, {"persistentvolumeclaim-protection"});
  c.loop.run(1s);
  c.api.watches_are_silent = true;
  c.create(kPods,
           "{metadata: {name: p}, spec: {nodeName: node, volumes: [{persistentVolumeClaim: "
           "{claimName: data}}]}}");
  c.api.watches_are_silent = false;
  REQUIRE(c.api.remove_now(kClaims.at("a", "data")).has_value());
  c.loop.run(20s);
  CHECK(c.api.find(kClaims.at("a", "data")));
}

TEST_CASE("a PVC gets its pre-bound volume, or else the smallest that is large enough") {
  Cluster c;
  for (const int size : {1, 10, 2, 3}) {
    c.create_volume(size, fmt::format("capacity: {{storage: {}Gi}}", size));
  }
  c.create_volume(9, "capacity: {storage: 9Gi}, claimRef: {namespace: a, name: pre-bound}");
  const test::Manager manager(c.loop, c.api, {"persistentvolume-binder"});
  for (const auto& [name, volume] :
       {std::pair("pre-bound", "v9"), {"exact", "v2"}, {"next", "v3"}}) {
    c.create(kClaims,
             fmt::format(
                 "{{metadata: {{name: {}}}, spec: {{resources: {{requests: {{storage: 2Gi}}}}}}}}",
                 name));
    c.loop.run(5s);
    CHECK((*c.api.find(kClaims.at("a", name)))["spec"]["volumeName"].as_string() == volume);
  }
}

TEST_CASE("PVCs that are bound at the same time choose different volumes") {
  constexpr int kCount = 100;
  Cluster c;
  for (int i = 0; i < kCount; ++i) {
    c.create_volume(i, "");
    c.create(kClaims, fmt::format("metadata: {{name: data-{}}}", i));
  }
  int attempts = 0;
  c.api.check_admission = [&](std::string_view, const client::Ref& at) -> std::optional<Error> {
    if (at.resource == "persistentvolumes" && at.subresource.empty()) ++attempts;
    return std::nullopt;
  };
  const test::Manager manager(c.loop, c.api,
                              {"persistentvolume-binder", "persistentvolume-lifecycle"});
  c.loop.run(1h);
  for (const ObjectPtr& claim : c.api.all(kClaims)) {
    REQUIRE((*claim)["status"]["phase"].as_string() == "Bound");
  }
  CHECK(attempts == kCount);
}

TEST_CASE("pods are created in batches that double, until one is refused") {
  Cluster c;
  c.create(resources::kReplicaSets.in("a"),
           "{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: web}, spec: {replicas: 200, "
           "selector: {matchLabels: {app: web}}, "
           "template: {metadata: {labels: {app: web}}}}}");
  int attempts = 0;
  std::map<std::size_t, int> by_batch;
  c.api.check_admission = [&](std::string_view, const client::Ref& at) -> std::optional<Error> {
    if (at.resource != "pods") return std::nullopt;
    ++by_batch[c.api.batches];
    if (++attempts > 120) return Error{Code::forbidden, "injected"};
    return std::nullopt;
  };
  const test::Manager manager(c.loop, c.api, {"replicaset"});
  c.loop.run(10s);
  std::vector<int> sizes;
  for (const auto& [batch, size] : by_batch) sizes.push_back(size);
  sizes.resize(10);
  CHECK(sizes == std::vector{1, 2, 4, 8, 16, 32, 50, 50, 1, 1});
}

TEST_CASE("objects are built one batch at a time, and large ones in small batches") {
  Cluster c;
  std::size_t built = 0, reported = 0, most_held = 0;
  const auto build = [&](std::size_t i) {
    most_held = std::max(most_held, ++built - reported);
    Document<corev1::Pod> large;
    large.edit().metadata().set_namespace("a").set_name(fmt::format("p{}", i));
    large.edit().spec().set_hostname(std::string(400'000, 'x'));
    return create_write(resources::kPods, std::move(large));
  };
  const auto report = [&](std::size_t, const Result<ObjectPtr>&) {
    return ++reported == 11 ? SlowStart::Next::stop : SlowStart::Next::proceed;
  };
  SlowStart batches(&c.api);
  const auto create = [&]() -> Task<void> { co_await batches.create(500, build, report); };
  test::Tasks tasks(c.loop);
  tasks.group.spawn("create", create());
  c.loop.run(1s);
  CHECK(most_held == 3);
  CHECK(built == 1 + 2 + 3 + 3 + 3);
  CHECK(reported == built);
}

TEST_CASE("a parallel StatefulSet stops at the second pod that is refused") {
  Cluster c;
  c.create_set(500, "");
  c.patch(kSet, "spec: {volumeClaimTemplates: [{metadata: {name: data}}]}");
  std::map<std::string, int> attempts;
  std::string refused = "pods";
  SECTION("itself") {}
  SECTION("for its PVC") { refused = "persistentvolumeclaims"; }
  c.api.check_admission = [&](std::string_view, const client::Ref& at) -> std::optional<Error> {
    ++attempts[at.resource];
    if (at.resource == refused) return Error{Code::forbidden, "exceeded quota"};
    return std::nullopt;
  };
  const test::Manager manager(c.loop, c.api, {"statefulset"});
  c.loop.run(1ms);
  CHECK(attempts[refused] >= 2);
  CHECK(attempts[refused] <= 6);  // the status write causes a second reconcile
  CHECK(c.api.all(kClaims).size() <= 3);
}

TEST_CASE("the refused workloads of a namespace are retried ten times a second") {
  Cluster c;
  std::map<std::string, int> attempts;
  c.api.check_admission = [&](std::string_view, const client::Ref& at) -> std::optional<Error> {
    if (at.resource != "pods") return std::nullopt;
    ++attempts[at.ns];
    return Error{Code::forbidden, "exceeded quota"};
  };
  const auto create = [&c](const std::string& ns, int i) {
    c.create(resources::kReplicaSets.in(ns),
             fmt::format("{{apiVersion: apps/v1, kind: ReplicaSet, metadata: {{name: r{}}}, spec: "
                         "{{selector: {{matchLabels: {{a: b}}}}, template: {{metadata: {{labels: "
                         "{{a: b}}}}}}}}}}",
                         i));
  };
  for (int i = 0; i < 200; ++i) create("a", i);
  create("b", 0);
  const test::Manager manager(c.loop, c.api, {"replicaset"});
  c.loop.run(10s);
  CHECK(attempts["a"] <= 200 * 4 + 100 + 100);
  CHECK(attempts["b"] >= 10);
}

TEST_CASE("a tally does not keep an old version of its workload in memory") {
  Cluster c;
  c.create_set(1, "");
  test::Manager manager(c.loop, c.api, {"statefulset"});
  std::vector<std::weak_ptr<const api::Object>> replaced;
  manager.informers.get(resources::kStatefulSets).add_handler([&](auto& previous, auto&) {
    if (previous) replaced.push_back(previous);
  });
  c.loop.run(5s);
  REQUIRE_FALSE(replaced.empty());
  // The fake may hold each version for its watches, so compare with a later one.
  c.patch(kSet, "metadata: {labels: {a: b}}");
  c.loop.run(5s);
  CHECK(replaced.front().use_count() == replaced.back().use_count());
}

TEST_CASE("a workload adopts many pods in small batches, even if one of them is refused") {
  constexpr int kCount = 1000;
  Cluster c;
  for (int i = 0; i < kCount; ++i) {
    c.create(kPods, fmt::format("metadata: {{name: web-{}, labels: {{app: web}}}}", i));
  }
  c.create_set(kCount, "");
  std::map<std::size_t, int> batch_sizes;
  c.api.check_admission = [&](std::string_view, const client::Ref& at) -> std::optional<Error> {
    if (at.resource == "pods") ++batch_sizes[c.api.batches];
    if (at.name == "web-0") return Error{Code::forbidden, "injected"};
    return std::nullopt;
  };
  const test::Manager manager(c.loop, c.api, {"statefulset"});
  c.loop.run(1ms);
  const auto is_adopted = [](const ObjectPtr& p) { return api::controller_of(p->root()); };
  CHECK(std::ranges::count_if(c.api.all(kPods), is_adopted) == kCount - 1);
  for (const auto& [batch, size] : batch_sizes) CHECK(size <= 50);
}

TEST_CASE("pods that are orphaned one by one do not each cause a status update") {
  constexpr int kCount = 1000;
  Cluster c;
  c.create_set(kCount, "orphan");
  const test::Manager manager(c.loop, c.api, {"statefulset"});
  c.loop.run(5s);
  REQUIRE(c.api.remove_now(kSet).has_value());
  c.loop.run(5s);
  const std::size_t before = c.api.writes;
  for (int i = 0; i < 200; ++i) {
    c.patch(pod(i), "metadata: {ownerReferences: null}");
    c.loop.run(1ms);
  }
  c.loop.run(5s);
  CHECK((*c.api.find(kSet))["status"]["replicas"].as_int() == kCount - 200);
  CHECK(c.api.writes - before - 200 < 20);
}

TEST_CASE("a foreground deletion does not scan all dependents whenever one is deleted") {
  constexpr int kCount = 1000;
  Cluster c;
  const ObjectPtr set = c.create_set(kCount, "foregroundDeletion");
  for (int i = 0; i < kCount; ++i) {
    c.create(kPods, fmt::format("metadata: {{name: web-{}, finalizers: [test/hold], "
                                "ownerReferences: [{}]}}",
                                i, api::to_json(controller_reference(*set))));
  }
  const test::Manager manager(c.loop, c.api, {"garbagecollector"});
  REQUIRE(c.api.remove_now(kSet).has_value());
  c.loop.run(5s);
  for (int i = 0; i < kCount; ++i) {
    REQUIRE(c.api.find(kSet));
    c.patch(pod(i), "metadata: {finalizers: null}");
    c.loop.run(1ms);
  }
  CHECK_FALSE(c.api.find(kSet));
  CHECK(test::examined_objects(c.loop, "garbagecollector") < 100 * kCount);
}

}  // namespace large_workload_test
