// The writes that a large namespace is still allowed when the server has no memory left.
#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/memory_policy.hpp"
#include "unit/controlplane/registry/fixture.hpp"

namespace skiff::test::low_memory_test {
namespace {

enum class Writer : std::uint8_t { client, controller };
const client::Ref kPod = client::resources::kPods.at("default", "x");
const client::Ref kMap = client::resources::kConfigMaps.at("default", "x");
const client::Ref kSet{"apps", "v1", "replicasets", "default", "x", ""};
const client::Ref kJob{"batch", "v1", "jobs", "default", "x", ""};
const client::Ref kLease{"coordination.k8s.io", "v1", "leases", "default", "x", ""};
const std::string kContainers = "containers: [{name: c, image: i}]";

Value yaml(const std::string& text) { return api::parse_yaml(text).value(); }

struct FullServer final : Fixture {
  FullServer() {
    add(client::resources::kServiceAccounts.in("default"), "metadata: {name: default}");
    add(kMap, "{metadata: {name: padding}, data: {a: " + std::string(20'000, 'x') + "}}");
  }

  void add(client::Ref ref, const std::string& body) {
    ref.name.clear();
    run(client->create(ref, yaml(body), {})).value();
  }
  // The process alone is larger than this limit, and a small namespace has at most 8 KiB.
  void fill() {
    memory.emplace([] { return std::size_t{1} << 20U; });
  }
  // With a limit for which a small namespace has at most 8 MiB, and "default" has more.
  void fill_to(Pressure level) {
    constexpr std::size_t kLimit = std::size_t{3} << 30U;
    for (int i = 0; i < 9; ++i) {
      api::Value map = yaml("metadata: {generateName: large}");
      map.member("data").set("a", std::string(1'000'000, 'x'));
      run(client->create(client::resources::kConfigMaps.in("default"), map, {})).value();
    }
    memory.emplace([] { return kLimit; });
    MemoryMonitor::set_reserved(MemoryMonitor::available() - memory_left_at(level) + kLimit / 32);
    while (memory_pressure() < level) std::this_thread::yield();  // the next sample
  }
  bool create_as(registry::User user, const client::Ref& ref, const std::string& body) {
    registry::WriteContext context;
    context.user = std::make_shared<const registry::User>(std::move(user));
    context.source = registry::WriteContext::Source::network;
    const registry::Target target{
        api::ResourcePtr(api::find_resource(ref.group, ref.version, ref.resource)), ref.ns, "", ""};
    return is_stored(run(registry->create(target, yaml(body), context)));
  }
  bool patch(Writer writer, const client::Ref& ref, const std::string& body) {
    registry::WriteContext context;
    context.user = std::make_shared<const registry::User>(registry::master_user("test"));
    if (writer == Writer::client) context.source = registry::WriteContext::Source::network;
    const registry::Target target{
        api::ResourcePtr(api::find_resource(ref.group, ref.version, ref.resource)), ref.ns,
        ref.name, ref.subresource};
    return is_stored(run(registry->patch(target, api::PatchType::merge, yaml(body), context)));
  }
  template <class T>
  static bool is_stored(const Result<T>& result) {
    if (!result) CHECK(result.error().message == low_memory_error().message);
    return result.has_value();
  }

  std::optional<MemoryMonitor> memory;
};

}  // namespace

TEST_CASE("low memory: a finalizer can be removed, but nothing can be exchanged with it") {
  FullServer s;
  s.add(kMap, "{metadata: {name: x, finalizers: [a.test/a, a.test/b]}, data: {a: " +
                  std::string(1000, 'x') + "}}");
  s.fill();
  s.run(s.client->remove(kMap, {})).value();
  CHECK(!s.patch(Writer::client, kMap, "data: {a: null, b: b, c: c}"));
  CHECK(!s.patch(Writer::client, kMap,
                 "{metadata: {finalizers: [a.test/b], labels: {b: b}}, data: null}"));
  CHECK(s.patch(Writer::client, kMap, "metadata: {finalizers: [a.test/b]}"));
  CHECK(s.patch(Writer::client, kMap, "metadata: {finalizers: null}"));
  CHECK(!s.get(kMap));
}

TEST_CASE("low memory: an object can shrink, but not into many small values") {
  FullServer s;
  s.add(kMap, "{metadata: {name: x}, data: {a: " + std::string(100'000, 'x') + "}}");
  s.fill_to(Pressure::severe);
  std::string many_keys = "data: {a: null";
  for (int i = 0; i < 3000; ++i) many_keys += fmt::format(", k{}: ''", i);
  CHECK(!s.patch(Writer::client, kMap, many_keys + "}"));
  CHECK(!s.patch(Writer::client, kMap, "data: {a: " + std::string(99'000, 'x') + "}"));
  CHECK(s.patch(Writer::client, kMap, "data: {a: small}"));
}

TEST_CASE("low memory: a pod is bound, but not with large annotations") {
  FullServer s;
  s.add(kPod, "{metadata: {name: x}, spec: {" + kContainers + "}}");
  s.add(kPod, "{metadata: {name: other}, spec: {" + kContainers + "}}");
  s.fill();
  const auto bind = [&](const client::Ref& ref, const std::string& pod, std::size_t bytes) {
    const Value binding =
        yaml("{metadata: {name: " + pod + ", annotations: {a: " + std::string(bytes, 'x') +
             "}}, target: {name: node}}");
    return FullServer::is_stored(s.run(s.client->create(ref, binding, {})));
  };
  const client::Ref bindings{"", "v1", "bindings", "default", "", ""};
  CHECK(!bind(kPod.sub("binding"), "x", 100'000));
  CHECK(!bind(bindings, "other", 100'000));
  CHECK(bind(kPod.sub("binding"), "x", 10));
  CHECK(bind(bindings, "other", 10));
  CHECK(s.patch(Writer::client, kPod.sub("status"), "status: {phase: Failed, message: ended}"));
}

TEST_CASE("low memory: a client can scale down, but not up") {
  FullServer s;
  s.add(kSet,
        "{metadata: {name: x}, spec: {replicas: 2, selector: {matchLabels: {a: b}}, "
        "template: {metadata: {labels: {a: b}}, spec: {" +
            kContainers + "}}}}");
  s.fill();
  CHECK(!s.patch(Writer::client, kSet.sub("scale"), "spec: {replicas: 3}"));
  CHECK(s.patch(Writer::client, kSet.sub("scale"), "spec: {replicas: 1}"));
}

TEST_CASE("low memory: the controller records a Job's progress, and a client renews a Lease") {
  FullServer s;
  s.add(kJob, "{metadata: {name: x}, spec: {template: {spec: {restartPolicy: Never, " +
                  kContainers + "}}}}");
  s.add(kLease, "{metadata: {name: x}, spec: {holderIdentity: a}}");
  CHECK(s.patch(Writer::client, kLease, "spec: {renewTime: '2030-01-01T00:00:00.000000Z'}"));
  s.fill();
  const std::string progress =
      "status: {uncountedTerminatedPods: {succeeded: [" + std::string(100, 'u') + "]}}";
  CHECK(!s.patch(Writer::client, kJob.sub("status"), progress));
  CHECK(s.patch(Writer::controller, kJob.sub("status"), progress));
  CHECK(s.patch(Writer::client, kLease, "spec: {renewTime: '2030-01-01T00:00:10.000000Z'}"));
  CHECK(!s.patch(Writer::client, kLease, "spec: {holderIdentity: " + std::string(100, 'x') + "}"));
}

TEST_CASE("low memory: a volume can be created if the namespace of its claim is small") {
  FullServer s;
  s.fill_to(Pressure::high);
  const auto provision = [&](const std::string& claim) {
    return s.create_as(registry::master_user("provisioner"), client::resources::kPersistentVolumes,
                       "{metadata: {generateName: v}, spec: {accessModes: [ReadWriteOnce], "
                       "capacity: {storage: 1Mi}, hostPath: {path: /v}, claimRef: " +
                           claim + "}}");
  };
  CHECK(provision("{namespace: kube-public, name: c}"));
  CHECK(!provision("{namespace: default, name: c}"));
  CHECK(!provision("null"));
  s.run(s.registry->remove_collection(
            {api::ResourcePtr(api::find_resource("", "v1", "configmaps")), "default", "", ""}, {},
            {}, {}))
      .value();
  CHECK(s.store->bytes_in_namespace("default") < 20'000);
}

TEST_CASE("low memory: a node can join, but a client cannot create the same objects") {
  FullServer s;
  s.fill_to(Pressure::critical);
  const client::Ref leases{"coordination.k8s.io", "v1", "leases", "kube-node-lease", "", ""};
  const client::Ref csi_nodes{"storage.k8s.io", "v1", "csinodes", "", "", ""};
  for (const client::Ref& ref : {client::resources::kNodes, leases, csi_nodes}) {
    CHECK(!s.create_as(registry::master_user("admin"), ref, "metadata: {name: a}"));
    CHECK(s.create_as(registry::node_user("a"), ref, "metadata: {name: a}"));
  }
}

}  // namespace skiff::test::low_memory_test
