// What the kubelet does for the node as a whole: preemption, eviction and the Node's status.
#include "eviction/eviction_manager.hpp"
#include "unit/node/kubelet/pod/worker_fixture.hpp"
#include "volumes/csi_volumes.hpp"

namespace skiff::kubelet::node_test {
namespace {

using namespace builders;

const client::Ref kOwnNode = client::resources::kNodes.at("", "n1");
const std::string kCritical = "priority: 2000001000, ";

std::string requesting(const std::string& requests, const std::string& fields = "") {
  return "{" + fields + "hostNetwork: true, containers: [{name: a, " + kDemo +
         ", resources: {requests: {" + requests + "}}}]}";
}

PodPtr named(const std::string& name, const std::string& spec) {
  Value out = pod(spec);
  out.member("metadata").set("name", name);
  out.member("metadata").set("uid", name);
  return PodPtr(api::Object::make(out));
}

// Pulled images that no pod uses.
struct SpareImages : runtime::ImageService {
  using Image = runtime::Image;
  void add(const std::string& id, std::uint64_t size) {
    all.push_back({.id = id, .digests = {"spare@" + id}, .size = size});
  }
  Task<Result<std::vector<Image>>> list() override { co_return all; }
  Task<Result<void>> remove(std::string id) override {
    std::erase_if(all, [&](const Image& image) { return image.id == id; });
    removed += id;
    co_return Result<void>();
  }
  Task<Result<Image>> resolve(std::string) override { co_return unavailable("unused"); }
  Task<Result<Image>> pull(std::string ref, runtime::Keyring, runtime::LayerCheck,
                           std::string) override {
    return resolve(ref);
  }
  void set_in_use(std::function<bool(const std::string&)>) override {}
  std::uint64_t used_bytes() const noexcept override { return 0; }
  runtime::ImageStore* store() noexcept override { return nullptr; }

  std::vector<Image> all;
  std::string removed;
};

struct WholeNode : Node {
  explicit WholeNode(const std::string& spec = requesting("cpu: '1'")) : Node(spec) {
    options.image_gc_high = 100;
    all.emplace_back(worker.get(), [](PodWorker*) {});
    context.workers = [this] { return all; };
    start();
  }
  void add(const std::string& name, const std::string& spec) {
    const client::Ref ref = kPods.at("default", name);
    REQUIRE(api.create_now(ref, named(name, spec)->json()).has_value());
    all.push_back(std::make_shared<PodWorker>(context, PodPtr(api.find(ref))));
    more.group.spawn(name, all.back()->run());
    loop.run(1s);
  }
  std::string outcome(const std::string& name) {
    const PodPtr found(api.find(kPods.at("default", name)));
    return found->status().phase() + found->status().reason();
  }
  void evict_at(const EvictionThresholds& thresholds) {
    options.eviction_hard = thresholds;
    REQUIRE(eviction.load_thresholds().has_value());
    more.group.spawn("eviction", eviction.run(&more.group));
    loop.run(1min);
  }
  Value node_after(const std::string& patch, const std::string& subresource = "") {
    client::Ref ref = kOwnNode;
    ref.subresource = subresource;
    REQUIRE(api.patch_now(ref, yaml(patch)).has_value());
    loop.run(11s);
    return api.find(kOwnNode)->root();
  }

  PodWorkers all;
  SpareImages spare;
  NodeReporter reporter{loop.env, api, runtime, spare, events, options};
  LocalVolumes local_volumes{loop.env, api, options};
  std::vector<PodPtr> finished;
  client::InformerFactory informers{loop.env, api};  // not started: other nodes may exist
  EvictionManager eviction{loop.env,
                           options,
                           runtime,
                           spare,
                           local_volumes,
                           reporter,
                           pressures,
                           informers,
                           [this] { return all; },
                           [this] { return finished; }};
  skiff::test::Tasks more{loop};
};

TEST_CASE("node: preemption takes few, small pods of a low QoS class") {
  const std::vector<PodPtr> running = {named("E", requesting("")),
                                       named("S", requesting("cpu: 100m")),
                                       named("L", requesting("cpu: 300m")),
                                       named("G",
                                             "{containers: [{resources: {requests: {cpu: 500m, "
                                             "memory: 1Mi}, limits: {cpu: 500m, memory: 1Mi}}}]}"),
                                       named("C", requesting("cpu: '9'", kCritical))};
  const auto chosen = [&](const std::string& resource, std::int64_t amount) {
    const auto pods = choose_pods_to_preempt(*running.back(), running, {{resource, amount}});
    if (!pods) return std::string("none");
    std::string names;
    for (const PodPtr& one : *pods) names += one->name();
    return names;
  };
  CHECK(chosen("pods", 1) == "E");
  CHECK(chosen("cpu", 50) == "S");
  CHECK(chosen("cpu", 200) == "L");
  CHECK(chosen("cpu", 400) == "LS");
  CHECK(chosen("cpu", 450) == "G");
  CHECK(chosen("cpu", 600) == "GS");
  CHECK(chosen("cpu", 901) == "none");
}

TEST_CASE("node: critical pods start once the pod that they preempt has stopped") {
  WholeNode node;
  node.allocatable["cpu"] = "1";
  node.runtime.stop_duration = 20s;
  node.add("large", requesting("cpu: '2'", kCritical));
  CHECK(node.outcome("large") == "FailedUnexpectedAdmissionError");
  node.add("first", requesting("cpu: 500m", kCritical));
  node.add("second", requesting("cpu: 500m", kCritical));
  node.add("plain", requesting("cpu: 1m"));
  CHECK(node.runtime.running() == 1);
  node.loop.run(20s);
  CHECK(node.outcome("web") == "FailedPreempting");
  CHECK(node.outcome("first") == "Running");
  CHECK(node.outcome("second") == "Running");
  CHECK(node.outcome("plain") == "FailedOutOfcpu");
  node.context.rejects_for_shutdown = true;
  node.add("late", requesting(""));
  CHECK(node.outcome("late") == "FailedNodeShutdown");
}

TEST_CASE("node: only a critical pod preempts for its resize") {
  for (const std::string& fields : {kCritical, std::string()}) {
    WholeNode node(requesting("cpu: 100m", fields));
    node.allocatable["cpu"] = "1";
    node.allocations.on_capacity([&](const std::string&) { node.worker->try_resize(); });
    node.runtime.stop_duration = 5s;
    node.add("small", requesting("cpu: 100m"));
    node.add("large", requesting("cpu: 800m"));
    REQUIRE(node.api.patch_now(kPod, yaml("{spec: " + requesting("cpu: 500m") + "}")).has_value());
    node.loop.run(10s);
    CHECK(node.outcome("small") == "Running");
    CHECK(node.outcome("large") == (fields.empty() ? "Running" : "FailedPreempting"));
    CHECK(node.container()["allocatedResources"]["cpu"].as_string() ==
          (fields.empty() ? "100m" : "500m"));
  }
}

TEST_CASE("node: pods that arrive together are admitted in the order of their creation") {
  WholeNode node;
  node.allocatable["cpu"] = "2";
  for (const std::string name : {"old", "new"}) {
    const client::Ref ref = kPods.at("default", name);
    REQUIRE(node.api.create_now(ref, named(name, requesting("cpu: '1'"))->json()).has_value());
    node.all.push_back(std::make_shared<PodWorker>(node.context, PodPtr(node.api.find(ref))));
    node.loop.run(1s);
  }
  for (const auto& worker : {node.all[2], node.all[1]}) {
    node.more.group.spawn("worker", worker->run());
    node.loop.run(500ms);
  }
  CHECK(node.outcome("old") == "Running");
  CHECK(node.outcome("new") == "FailedOutOfcpu");
}

TEST_CASE("node: a pod that a client marks as Failed frees its resources while it stops") {
  WholeNode node;
  node.allocatable["cpu"] = "1";
  node.runtime.stop_duration = 20s;
  REQUIRE(node.api.patch_now(kPod.sub("status"), yaml("{status: {phase: Failed}}")).has_value());
  node.loop.run(1s);
  node.add("next", requesting("cpu: '1'"));
  CHECK(node.runtime.running() == 2);
}

TEST_CASE("node: a container's storage limit counts its layer on a separate disk") {
  const auto limited = [](const std::string& name) {
    return "{name: " + name + ", " + kDemo + ", resources: {limits: {ephemeral-storage: 2Mi}}}";
  };
  WholeNode node("{containers: [" + limited("a") + ", " + limited("b") + "]}");
  node.options.image_dir = node.options.layer_dir = "/dev/shm";
  node.runtime.layers.containers["a"].bytes = 3 << 20;
  node.evict_at({});
  CHECK(node.status()["message"].as_string().starts_with("Container a exceeded"));
}

TEST_CASE("node: there is a CSINode without drivers, also after a new registration") {
  WholeNode node;
  CsiDrivers drivers(node.loop.env, node.api, node.options);
  skiff::test::Tasks tasks(node.loop);
  tasks.group.spawn("drivers", drivers.run(&tasks.group));
  tasks.group.spawn("register", node.reporter.register_node());
  const client::Ref ref = client::ref_of<api::storagev1::CSINode>().at("", "n1");
  for (int registration = 0; registration < 2; ++registration) {
    node.loop.run(6s);
    CHECK(node.api.remove_now(ref).has_value());
    drivers.publish_again();
  }
}

TEST_CASE("node: a ConfigMap volume counts as ephemeral storage") {
  WholeNode node;
  Value map = yaml("{metadata: {name: c}, data: {}}");
  map.member("data").set("key", std::string(200'000, 'x'));
  REQUIRE(node.api.create_now(client::resources::kConfigMaps.in("default"), map).has_value());
  node.add(
      "full",
      "{hostNetwork: true, volumes: [{name: v, configMap: {name: c}}], containers: [{name: a, " +
          kDemo + ", " + kMountV + ", resources: {limits: {ephemeral-storage: 100Ki}}}]}");
  node.evict_at({});
  CHECK(node.outcome("full") == "FailedEvicted");
}

TEST_CASE("node: resources are checked before ports, except for a critical pod") {
  const auto on_port = [](const std::string& cpu, const std::string& fields = "") {
    return "{" + fields + "hostNetwork: true, containers: [{name: a, " + kDemo +
           ", ports: [{containerPort: 81, hostPort: 81}], resources: {requests: {cpu: " + cpu +
           "}}}]}";
  };
  WholeNode node(on_port("500m"));
  node.allocatable = {{"cpu", "500m"}, {"memory", "0"}};
  node.add("plain", on_port("1m"));
  node.add("critical", on_port("1m", kCritical));
  node.add("byte", requesting("memory: '1'"));
  CHECK(node.outcome("plain") == "FailedOutOfcpu");
  CHECK(node.outcome("critical") == "FailedNodePorts");
  CHECK(node.outcome("byte") == "FailedOutOfmemory");
  CHECK(node.outcome("web") == "Running");
}

TEST_CASE("node: unused images are collected every five minutes, unless they are new") {
  WholeNode node;
  node.options.image_gc_high = node.options.image_gc_low = 0;
  node.spare.add("a", 1);
  node.evict_at({});
  node.spare.add("b", 1);
  node.loop.run(3min);
  CHECK(node.spare.removed.empty());
  CHECK(node.events_of("ImageGCFailed") == 0);
  node.loop.run(2min);
  CHECK(node.spare.removed == "a");  // the other one was only just seen
  CHECK(node.events_of("ImageGCFailed") == 1);
  node.loop.run(5min);
  CHECK(node.spare.removed == "ab");
}

TEST_CASE("node: disk pressure removes unused images after their minimum age") {
  WholeNode node;
  node.spare.add("a", 1);
  node.evict_at({{"imagefs.available", "1Ei"}});
  CHECK(node.spare.removed.empty());
  node.loop.run(2min);
  CHECK(node.spare.removed == "a");
}

TEST_CASE("node: the image of a finished pod is removed only under disk pressure") {
  WholeNode node;
  node.options.image_gc_high = node.options.image_gc_low = 0;
  for (const char* id : {"a", "b", "c"}) node.spare.add(id, 1);
  Value done = pod("{}");
  done.set("status", yaml("{containerStatuses: [{imageID: a}, {imageID: 'spare@b'}]}"));
  node.finished.emplace_back(api::Object::make(done));
  node.evict_at({});
  node.loop.run(10min);
  CHECK(node.spare.removed == "c");
  node.options.eviction_hard = {{"imagefs.available", "1Ei"}};
  REQUIRE(node.eviction.load_thresholds().has_value());
  node.loop.run(1min);
  CHECK(node.spare.all.empty());
}

TEST_CASE("node: only evictions for disk space wait until the volumes' disks are freed") {
  for (const std::string signal : {"memory.available", "nodefs.available"}) {
    WholeNode node;
    node.options.image_gc_high = 0;
    // Each directory waits three seconds for the cache of volumes, which is not started.
    for (int i = 0; i < 30; ++i)
      node.options.class_storage_dirs.push_back(fmt::format("{}/{}", node.options.root_dir, i));
    node.evict_at({{signal, "1Ei"}});
    CHECK(node.outcome("web") == (signal == "memory.available" ? "FailedEvicted" : "Running"));
    node.loop.run(2min);
    CHECK(node.outcome("web") == "FailedEvicted");
  }
}

TEST_CASE("node: pods are evicted one at a time, each once the last has stopped") {
  WholeNode node;
  node.add("next", requesting("", "priority: 1, terminationGracePeriodSeconds: 30, "));
  node.runtime.stop_duration = node.options.eviction_max_grace = 25s;
  node.options.eviction_soft = {{"memory.available", "1Ei"}};
  node.options.eviction_soft_grace["memory.available"] = 40s;
  node.evict_at({});
  CHECK(node.runtime.grace_periods.size() == 1);
  node.loop.run(9s);
  CHECK(node.outcome("web") == "FailedEvicted");
  CHECK(node.runtime.grace_periods.size() == 2);
}

TEST_CASE("node: a restart keeps extended resources, and a changed Lease is repaired") {
  WholeNode node;
  node.spare.add("small", 1);
  node.spare.add("large", 2);
  REQUIRE(
      node.api
          .create_now(kOwnNode, yaml("{metadata: {name: n1}, status: {capacity: {a.io/b: '4'}}}"))
          .has_value());
  node.more.group.spawn("register", node.reporter.register_node());
  node.more.group.spawn("status", node.reporter.run([] {}));
  node.loop.run(1s);
  const client::Ref ref = client::resources::kLeases.at("kube-node-lease", "n1");
  REQUIRE(node.api
              .patch_now(
                  ref, yaml("{metadata: {ownerReferences: null}, spec: {leaseDurationSeconds: 1}}"))
              .has_value());
  const Value now = node.node_after("{}"), lease = node.api.find(ref)->root();
  CHECK(now["status"]["allocatable"]["a.io/b"].as_string() == "4");
  CHECK(now["status"]["images"].items().front()["sizeBytes"].as_int() == 2);
  CHECK_FALSE(now["status"]["declaredFeatures"].items().empty());
  CHECK(lease["metadata"]["ownerReferences"].items().size() == 1);
  CHECK(lease["spec"]["leaseDurationSeconds"].as_int() == 40);
}

TEST_CASE("node: a Node that is lost just after its creation is registered again") {
  WholeNode node;
  node.more.group.spawn("register", node.reporter.register_node());
  node.loop.run(1s);
  REQUIRE(node.api.remove_now(kOwnNode).has_value());
  node.api.revision += 10'000'000;  // as a reset of the cluster does
  node.more.group.spawn("status", node.reporter.run([] {}));
  node.loop.run(11s);
  CHECK(node.api.find(kOwnNode) != nullptr);
}

TEST_CASE("node: another machine is reported while it keeps renewing the Lease") {
  WholeNode node;
  node.more.group.spawn("register", node.reporter.register_node());
  node.more.group.spawn("status", node.reporter.run([] {}));
  node.loop.run(11s);
  const auto reported_after_renewal_in = [&](const std::string& year) {
    const Value patch =
        yaml("{metadata: {annotations: {skiff.io/machine: copy}}, spec: {renewTime: '" + year +
             "-01-01T00:00:00.000000Z'}}");
    REQUIRE(node.api.patch_now(client::resources::kLeases.at("kube-node-lease", "n1"), patch)
                .has_value());
    node.loop.run(10s);
    return node.reporter.duplicate_machines().ends_with(" and copy");
  };
  CHECK_FALSE(reported_after_renewal_in("2002"));  // as after a reboot
  CHECK_FALSE(reported_after_renewal_in("2001"));  // as after a restore
  CHECK(reported_after_renewal_in("2003"));
  node.loop.run(1min);
  CHECK(node.reporter.duplicate_machines().empty());
}

TEST_CASE("node: a resource of a removed device plugin is available only through DRA") {
  for (const bool mapped : {false, true}) {
    Node node("{containers: [{name: a, " + kDemo +
                  ", resources: {requests: {a.io/b: '1'}, limits: {a.io/b: '1'}}}]}",
              mapped ? "{extendedResourceClaimStatus: {requestMappings: [{containerName: a, "
                       "resourceName: a.io/b}]}}"
                     : "{}");
    fs::create_directories(node.options.root_dir + "/device-plugins");
    std::ofstream(node.options.root_dir + "/device-plugins/resources")
        << R"({"resources": [{"name": "a.io/b"}]})";
    REQUIRE(node.devices.start().has_value());
    node.start();
    // The admitted pod waits for its claim, which this node has no driver for.
    CHECK(node.status()["phase"].as_string() == (mapped ? "Pending" : "Failed"));
    CHECK((api::to_json(node.status()).find("is not prepared") != std::string::npos) == mapped);
    node.tasks.group.spawn("stop", node.devices.stop());
    node.loop.run(5s);
  }
}

TEST_CASE("node: a missing pull secret is reported although the image is present") {
  WholeNode node(requesting("", "imagePullSecrets: [{name: absent}], "));
  CHECK(node.events_of("FailedToRetrieveImagePullSecret") == 1);
  CHECK(node.outcome("web") == "Running");
}

TEST_CASE("node: disk pressure removes the logs of finished pods") {
  WholeNode node(requesting("", "restartPolicy: Never, "));
  node.exit("a", 0);
  REQUIRE(node.worker->finished());
  CHECK(node.runtime.sandboxes.empty());
  node.finished.push_back(node.worker->pod());
  CHECK_FALSE(fs::is_empty(node.options.log_dir));
  node.evict_at({{"nodefs.available", "1Ei"}});
  CHECK(fs::is_empty(node.options.log_dir));
  CHECK(node.outcome("web") == "Succeeded");
  CHECK(node.events_of("EvictionThresholdMet") == 1);
}

TEST_CASE("node: memory is reclaimed first, and an evicted pod leaves no containers") {
  WholeNode node;
  node.evict_at({{"nodefs.available", "1Ei"}, {"memory.available", "1Ei"}});
  CHECK(node.status()["message"].as_string().starts_with("The node was low on resource: memory"));
  CHECK(node.runtime.containers.empty());
}

TEST_CASE("node: thresholds, and the ranking of pods under disk pressure") {
  const Signals signals{.disk = {.capacity = 4096, .available = 1024},
                        .pods_memory_limit = 100,
                        .pods_memory_used = 95};
  const auto met = [&](const char* signal, const char* text) {
    return thresholds_met(*parse_thresholds({{signal, text}}), signals);
  };
  CHECK(met("nodefs.available", "100%").empty());
  CHECK(met("allocatableMemory.available", "6").size() == 1);
  const std::vector<Candidate> pods = {
      {named("a", requesting("ephemeral-storage: 1Mi")), 9000},
      {named("b", requesting("", "priority: 1, ")), 3072, {{"a", 3072}}}};
  CHECK(choose_pod_to_evict(pods, "ephemeral-storage") == 1);
  CHECK(choose_pod_to_evict(pods, "pids") == 0);
  CHECK(pressure_eviction_message(met("nodefs.available", "50%").at(0), pods[1])
            .ends_with("2Ki, available: 1Ki. Container a was using 3Ki, request is 0, has larger "
                       "consumption of ephemeral-storage. "));
}

TEST_CASE("node: the only node evicts pods for disk space only if that helps") {
  const auto least = [](std::uint64_t available, const std::vector<std::uint64_t>& usages) {
    const Signals signals{.disk = {.capacity = 100'000, .available = available}};
    std::vector<Candidate> pods;
    for (const std::uint64_t usage : usages) pods.push_back({nullptr, usage});
    const auto met = thresholds_met(*parse_thresholds({{"nodefs.available", "10%"}}), signals);
    return usage_worth_evicting(pods, met.at(0));
  };
  CHECK_FALSE(least(0, {16, 16}));
  CHECK_FALSE(least(9'999, {16, 16}));  // this would end the pressure, but only for a moment
  CHECK_FALSE(least(5'000, {16, 2'000}));
  CHECK(least(9'000, {16, 2'000}) == 1'008);
  CHECK(least(500, {16, 2'000}) == 1'008);  // the pod may be about to take the rest
}

TEST_CASE("node: hard eviction thresholds are not allocatable") {
  WholeNode node;
  node.options.capacity = {{"ephemeral-storage", "4Gi"}, {"memory", "1Gi"}};
  node.options.reserved = {{"ephemeral-storage", "1Gi"}, {"memory", "2Gi"}};
  node.options.eviction_hard = {{"nodefs.available", "25%"}};
  const NodeReporter reporter(node.loop.env, node.api, node.runtime, node.images, node.events,
                              node.options);
  CHECK(reporter.allocatable().at("ephemeral-storage") == "2Gi");
  CHECK(reporter.allocatable().at("memory") == "0");
}

TEST_CASE("node: the Node follows changes that others make") {
  WholeNode node;
  node.more.group.spawn("register", node.reporter.register_node());
  CHECK(node.events_of("NodeReady") == 1);
  node.more.group.spawn("status", node.reporter.run([] {}));
  Value now = node.node_after("{status: {capacity: {a.io/b: '4', hugepages-3Mi: 3Mi}}}", "status");
  CHECK(now["status"]["allocatable"]["a.io/b"].as_string() == "4");
  CHECK_FALSE(now["status"]["capacity"].has("hugepages-3Mi"));
  now = node.node_after("{status: {capacity: {a.io/b: null}, nodeInfo: {bootID: old}}}", "status");
  CHECK_FALSE(now["status"]["allocatable"].has("a.io/b"));
  CHECK(node.events_of("Rebooted") == 1);
  now = node.node_after(
      "{metadata: {labels: {kubernetes.io/os: null}}, spec: {unschedulable: true}}");
  CHECK(now["metadata"]["labels"]["kubernetes.io/os"].as_string() == "linux");
  CHECK(node.events_of("NodeNotSchedulable") == 1);
  node.loop.run(1min);
  const ObjectPtr idle = node.api.find(kOwnNode);
  node.loop.run(10min);
  CHECK(node.api.find(kOwnNode) == idle);
}

}  // namespace
}  // namespace skiff::kubelet::node_test
