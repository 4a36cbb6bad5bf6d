#include <catch2/catch_test_macros.hpp>

#include "builders.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace scheduler_test {

using namespace skiff;
using namespace skiff::scheduler;
using builders::requesting;
using client::resources::kEvents;
using client::resources::kNodes;
using client::resources::kPods;
using skiff::test::FakeClient;
using skiff::test::Loop;
using skiff::test::Tasks;

namespace {

struct Fixture {
  Loop loop;
  FakeClient api{loop.env};
  client::InformerFactory informers{loop.env, api};
  Scheduler scheduler{loop.env, api, informers, Options{}};
  Tasks tasks{loop};

  void start() {
    informers.start(tasks.group);
    scheduler.start(tasks.group);
    loop.run(1ms);
  }
  void add_pod(const std::string& name, const std::string& spec = "{}",
               const std::string& labels = "{}") {
    REQUIRE(
        api.create_now(kPods.at("a", name), builders::pod_value(name, spec, labels)).has_value());
  }
  void add_node(const std::string& name, const std::string& labels = "{}") {
    REQUIRE(api.create_now(kNodes.at("", name), builders::node_value(name, labels)).has_value());
  }
  void add(const client::Ref& at, const std::string& text) {
    REQUIRE(api.create_now(at, api::parse_yaml(text).value()).has_value());
  }
  std::string claim_of(const std::string& volume) {
    return (*api.find(
        client::resources::kPersistentVolumes.at("", volume)))["spec"]["claimRef"]["name"]
        .as_string();
  }
  api::Value status_of(const std::string& pod) { return (*api.find(kPods.at("a", pod)))["status"]; }
  std::string condition(const std::string& pod, const char* field) {
    const api::Value status = status_of(pod);
    return status["conditions"][std::size_t{0}][field].as_string();
  }
  std::string node_of(const std::string& name) {
    return (*api.find(kPods.at("a", name)))["spec"]["nodeName"].as_string();
  }
  std::size_t events(const std::string& reason, std::string* message = nullptr) {
    std::size_t n = 0;
    for (const auto& e : api.all(kEvents)) {
      if ((*e)["reason"].as_string() != reason) continue;
      ++n;
      if (message != nullptr) *message = (*e)["message"].as_string();
    }
    return n;
  }
};

}  // namespace

TEST_CASE("all waiting pods are bound by one batch") {
  Fixture f;
  f.add_node("n1");
  f.add_node("n2");
  for (int i = 0; i < 6; ++i) f.add_pod("p" + std::to_string(i), requesting("{cpu: 500m}"));
  f.start();
  std::map<std::string, int> count;
  for (int i = 0; i < 6; ++i) ++count[f.node_of("p" + std::to_string(i))];
  CHECK(count == std::map<std::string, int>{{"n1", 3}, {"n2", 3}});
  CHECK(f.api.batches == 1);
  f.loop.run(5s);
  std::string message;
  CHECK(f.events("Scheduled", &message) == 6);
  CHECK(message.starts_with("Successfully assigned a/p"));
}

TEST_CASE("an unschedulable pod is reported once and bound when a node is added") {
  Fixture f;
  f.add_pod("p", requesting("{cpu: '1'}"));
  f.start();
  f.loop.run(5s);
  const auto pending = f.api.find(kPods.at("a", "p"));
  const api::Value& condition = (*pending)["status"]["conditions"][std::size_t{0}];
  CHECK(condition["type"].as_string() == "PodScheduled");
  CHECK(condition["status"].as_string() == "False");
  CHECK(condition["reason"].as_string() == "Unschedulable");
  CHECK(condition["message"].as_string() == "no nodes available to schedule pods");
  std::string message;
  CHECK(f.events("FailedScheduling", &message) == 1);
  CHECK(message == "no nodes available to schedule pods");
  const auto writes = f.api.writes;
  f.loop.run(4min);
  CHECK(f.api.writes == writes);  // nothing has changed, and no periodic retry is due

  f.add_node("n1");
  f.loop.run(1ms);
  CHECK(f.node_of("p") == "n1");
}

TEST_CASE("capacity freed by a pod goes to a pending one") {
  Fixture f;
  f.add_node("n1");
  f.add_pod("p", requesting("{cpu: '2'}"));
  f.start();
  f.add_pod("q", requesting("{cpu: '2'}"));
  f.loop.run(1min);
  CHECK(f.node_of("q").empty());
  SECTION("by being deleted") {
    client::DeleteOptions now;
    now.grace_period_seconds = 0;
    REQUIRE(f.api.remove_now(kPods.at("a", "p"), now).has_value());
  }
  SECTION("by ending") {
    auto ended = f.api.find(kPods.at("a", "p"))->root();
    ended.member("status").set("phase", "Succeeded");
    REQUIRE(f.api.update_now(kPods.at("a", "p").sub("status"), ended).has_value());
  }
  f.loop.run(10s);
  CHECK(f.node_of("q") == "n1");
}

TEST_CASE("a pod with pod affinity is bound after its peer") {
  Fixture f;
  f.add_node("n1", "{zone: one}");
  f.add_pod("near",
            "{affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
            "[{topologyKey: zone, labelSelector: {matchLabels: {app: web}}}]}}}");
  f.start();
  f.loop.run(1min);
  CHECK(f.node_of("near").empty());
  f.add_pod("web", "{}", "{app: web}");
  f.loop.run(10s);
  CHECK(f.node_of("web") == "n1");
  CHECK(f.node_of("near") == "n1");
}

TEST_CASE("a failed binding is retried") {
  Fixture f;
  f.add_node("n1");
  f.add_pod("p", requesting("{cpu: '2'}"));
  bool broken = true;
  f.api.check_admission = [&](std::string_view verb,
                              const client::Ref& ref) -> std::optional<Error> {
    if (broken && verb == "create" && ref.subresource == "binding")
      return Error{Code::unavailable, "later"};
    return std::nullopt;
  };
  f.start();
  CHECK(f.node_of("p").empty());
  CHECK(f.condition("p", "reason") == "SchedulerError");
  broken = false;
  f.loop.run(2s);
  CHECK(f.node_of("p") == "n1");
  CHECK(f.events("FailedScheduling") == 1);
}

TEST_CASE("pods of other schedulers, gated and deleted ones are left alone") {
  Fixture f;
  f.add_node("n1");
  f.add_pod("other", "{schedulerName: mine}");
  f.add_pod("gated", "{schedulingGates: [{name: x}]}");
  f.start();
  f.loop.run(1min);
  CHECK(f.node_of("other").empty());
  CHECK(f.node_of("gated").empty());
  auto free = f.api.find(kPods.at("a", "gated"))->root();
  free.member("spec").erase("schedulingGates");
  REQUIRE(f.api.update_now(kPods.at("a", "gated"), free).has_value());
  f.loop.run(1s);
  CHECK(f.node_of("gated") == "n1");
}

TEST_CASE("pods of other schedulers count toward node usage") {
  Fixture f;
  f.add_node("n1");
  f.add_pod("other",
            "{schedulerName: mine, nodeName: n1, containers: "
            "[{resources: {requests: {cpu: '2'}}}]}");
  f.add_pod("p", requesting("{cpu: '1'}"));
  f.start();
  f.loop.run(1min);
  CHECK(f.node_of("p").empty());
}

TEST_CASE("a higher-priority pod preempts a lower-priority one") {
  Fixture f;
  f.add_node("n1");
  f.add_pod("low",
            "{priority: 1, terminationGracePeriodSeconds: 30, containers: [{resources: "
            "{requests: {cpu: '2'}}}]}");
  f.start();
  REQUIRE(f.node_of("low") == "n1");
  const std::string rest = "containers: [{resources: {requests: {cpu: '2'}}}]}";
  f.add_pod("polite", "{priority: 5, preemptionPolicy: Never, " + rest);
  f.loop.run(5s);
  CHECK_FALSE(f.api.find(kPods.at("a", "low"))->deleting());
  f.add_pod("high", "{priority: 5, " + rest);
  f.loop.run(5s);
  const auto low = f.api.find(kPods.at("a", "low"));
  REQUIRE(low->deleting());
  const api::Value& reason = (*low)["status"]["conditions"][std::size_t{0}];
  CHECK(reason["type"].as_string() == "DisruptionTarget");
  CHECK(reason["reason"].as_string() == "PreemptionByScheduler");
  CHECK(f.events("Preempted") == 1);
  CHECK((*f.api.find(kPods.at("a", "high")))["status"]["nominatedNodeName"].as_string() == "n1");
  // A lower-priority pod must not take the freed resources.
  f.add_pod("sly", "{priority: 2, " + rest);
  client::DeleteOptions now;
  now.grace_period_seconds = 0;
  REQUIRE(f.api.remove_now(kPods.at("a", "low"), now).has_value());
  f.loop.run(20s);
  CHECK(f.node_of("high") + f.node_of("polite") == "n1");
  CHECK(f.node_of("sly").empty());
}

TEST_CASE("a pod goes where its volumes can be attached") {
  const client::Ref csi_nodes{"storage.k8s.io", "v1", "csinodes"};
  Fixture f;
  for (const std::string name : {"n1", "n2"}) {
    f.add_node(name, "{topology.kubernetes.io/zone: z" + name.substr(1) + "}");
    f.add(csi_nodes.at("", name), "{metadata: {name: " + name +
                                      "}, spec: {drivers: [{name: disk.test, nodeID: " + name +
                                      ", allocatable: {count: 1}}]}}");
  }
  for (const std::string name : {"a", "b", "c"}) {
    f.add(client::resources::kPersistentVolumes.at("", name),
          "{metadata: {name: " + name +
              ", labels: {topology.kubernetes.io/zone: z1__z2}}, spec: {claimRef: {name: " + name +
              "}, csi: {driver: disk.test, volumeHandle: " + name + "}}}");
    f.add(client::resources::kPersistentVolumeClaims.at("a", name),
          "{metadata: {name: " + name + ", namespace: a}, spec: {volumeName: " + name +
              "}, status: {phase: Bound}}");
    f.add_pod(name, "{volumes: [{name: d, persistentVolumeClaim: {claimName: " + name + "}}]}");
  }
  f.start();
  f.loop.run(5s);
  // One volume a node: the third pod waits.
  std::set<std::string> nodes;
  std::string message;
  for (const char* name : {"a", "b", "c"}) nodes.insert(f.node_of(name));
  CHECK(nodes == std::set<std::string>{"", "n1", "n2"});
  CHECK(f.events("FailedScheduling", &message) == 1);
  CHECK(message.find("exceed max volume count") != std::string::npos);
  // A volume counts until it is detached.
  const client::Ref attachments{"storage.k8s.io", "v1", "volumeattachments"};
  f.add(attachments, "{metadata: {name: a}, spec: {source: {persistentVolumeName: a}, nodeName: " +
                         f.node_of("a") + "}}");
  client::DeleteOptions now;
  now.grace_period_seconds = 0;
  REQUIRE(f.api.remove_now(kPods.at("a", "a"), now).has_value());
  f.loop.run(20s);
  CHECK(f.node_of("c").empty());
  REQUIRE(f.api.remove_now(attachments.at("", "a")).has_value());
  f.loop.run(1s);
  CHECK_FALSE(f.node_of("c").empty());
}

TEST_CASE("a WaitForFirstConsumer PVC gets a node that can provide its volume") {
  Fixture f;
  const auto storage = [](const char* plural) {
    return client::Ref{"storage.k8s.io", "v1", plural};
  };
  for (const std::string name : {"n1", "n2", "n3"}) f.add_node(name, "{disk: " + name + "}");
  f.add(storage("csidrivers").at("", "disk.test"),
        "{metadata: {name: disk.test}, spec: {storageCapacity: true}}");
  f.add(
      storage("storageclasses").at("", "disks"),
      "{metadata: {name: disks}, provisioner: disk.test, volumeBindingMode: WaitForFirstConsumer, "
      "allowedTopologies: [{}, {matchLabelExpressions: [{key: disk, values: [n2, n3]}]}]}");
  f.add(storage("storageclasses").at("", "by-hand"),
        "{metadata: {name: by-hand}, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: "
        "WaitForFirstConsumer}");
  const auto room = [&](const std::string& node, const std::string& size) {
    f.add(storage("csistoragecapacities").at("a", "room-" + node),
          "{metadata: {name: room-" + node +
              ", namespace: a}, storageClassName: disks, capacity: " + size +
              ", nodeTopology: {matchLabels: {disk: " + node + "}}}");
  };
  room("n1", "90Gi");  // where the class allows none
  room("n2", "1Gi");
  const auto volume = [&](const std::string& node, const std::string& size) {
    f.add(client::resources::kPersistentVolumes.at("", "on-" + node),
          "{metadata: {name: on-" + node +
              "}, spec: {storageClassName: by-hand, capacity: {storage: " + size +
              "}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: disk, "
              "operator: In, values: [" +
              node + "]}]}]}}}}");
  };
  volume("n1", "20Gi");
  volume("n2", "1Gi");
  for (const std::string name : {"disks", "by-hand"}) {
    f.add(client::resources::kPersistentVolumeClaims.at("a", name),
          "{metadata: {name: " + name + ", namespace: a}, spec: {storageClassName: " + name +
              ", resources: {requests: {storage: 10Gi}}}}");
    f.add_pod(name, "{volumes: [{name: d, persistentVolumeClaim: {claimName: " + name + "}}]}");
  }
  const auto selected_node = [&](const char* claim) {
    const auto object = f.api.find(client::resources::kPersistentVolumeClaims.at("a", claim));
    return object->annotations()["volume.kubernetes.io/selected-node"].as_string();
  };
  f.start();
  f.loop.run(5s);
  CHECK(selected_node("by-hand").empty());
  CHECK(f.claim_of("on-n1") == "by-hand");
  CHECK(selected_node("disks").empty());
  std::string message;
  CHECK(f.events("FailedScheduling", &message) >= 1);
  CHECK(message.find("2 node(s) did not have enough free storage") != std::string::npos);
  room("n3", "90Gi");
  f.loop.run(5s);
  CHECK(selected_node("disks") == "n3");
}

TEST_CASE("a static volume that is being deleted is not reserved") {
  Fixture f;
  const client::Ref classes{"storage.k8s.io", "v1", "storageclasses"};
  const client::Ref volume = client::resources::kPersistentVolumes.at("", "v");
  const client::Ref claim = client::resources::kPersistentVolumeClaims.at("a", "c");
  f.add(classes,
        "{metadata: {name: static}, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: "
        "WaitForFirstConsumer}");
  f.add(volume,
        "{metadata: {name: v, finalizers: [a.test/keep]}, spec: {storageClassName: static}}");
  REQUIRE(f.api.remove_now(volume).has_value());
  f.add(claim, "{metadata: {name: c, namespace: a}, spec: {storageClassName: static}}");
  f.add_node("n1", "{zone: one}");
  f.add_pod("p", "{volumes: [{name: d, persistentVolumeClaim: {claimName: c}}]}");
  f.start();
  f.loop.run(5s);
  CHECK(f.claim_of("v").empty());
}

TEST_CASE("a node is selected once each PVC has a matching static volume of its own") {
  Fixture f;
  const client::Ref volumes = client::resources::kPersistentVolumes;
  const client::Ref claims = client::resources::kPersistentVolumeClaims;
  f.add({"storage.k8s.io", "v1", "storageclasses"},
        "{metadata: {name: s}, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: "
        "WaitForFirstConsumer}");
  for (const std::string name : {"c", "d"}) {
    const std::string object = "{metadata: {name: " + name + "}, spec: {storageClassName: s";
    f.add(volumes, object + "}}");
    f.add(claims.in("a"), object + ", selector: {matchLabels: {disk: fast}}}}");
  }
  f.add_node("n1");
  f.add_pod("p",
            "{volumes: [{name: c, persistentVolumeClaim: {claimName: c}},"
            " {name: d, persistentVolumeClaim: {claimName: d}}]}");
  f.start();
  for (const auto& [volume, node] : {std::pair("c", ""), {"d", "n1"}}) {
    f.loop.run(15s);
    const api::Value label = api::parse_yaml("metadata: {labels: {disk: fast}}").value();
    REQUIRE(f.api.patch_now(volumes.at("", volume), label).has_value());
    f.loop.run(1s);
    CHECK(f.status_of("p")["nominatedNodeName"].as_string() == node);
    CHECK(f.claim_of("c").empty() == std::string(node).empty());
  }
}

TEST_CASE("a static volume is reserved for one pod, and is free again if that fails") {
  Fixture f;
  f.add({"storage.k8s.io", "v1", "storageclasses"},
        "{metadata: {name: s}, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: "
        "WaitForFirstConsumer}");
  f.add(client::resources::kPersistentVolumes,
        "{metadata: {name: v}, spec: {storageClassName: s}}");
  f.add_node("n1");
  for (const std::string name : {"p", "q"}) {
    f.add(client::resources::kPersistentVolumeClaims.in("a"),
          "{metadata: {name: " + name + "}, spec: {storageClassName: s}}");
    f.add_pod(name, "{volumes: [{name: d, persistentVolumeClaim: {claimName: " + name + "}}]}");
  }
  int updates = 0;
  f.api.check_admission = [&](std::string_view, const client::Ref& at) -> std::optional<Error> {
    if (at.resource == "persistentvolumes" && ++updates == 1) return unavailable("later");
    return std::nullopt;
  };
  f.start();
  f.loop.run(1min);
  CHECK(updates == 2);
  CHECK(f.claim_of("v") == "p");
  CHECK(f.condition("q", "message").find("didn't find available") != std::string::npos);
}

TEST_CASE("a reason that is the same for all nodes is not counted") {
  Fixture f;
  f.add_node("n1");
  f.add_pod("p",
            "{nodeSelector: {a: b}, volumes: [{name: d, persistentVolumeClaim: {claimName: c}}]}");
  f.start();
  CHECK(f.condition("p", "message")
            .starts_with("0/1 nodes are available: persistentvolumeclaim \"c\" not found. "));
}

TEST_CASE("a nomination holds resources until it ends, also on a node that comes later") {
  Fixture f;
  f.add_pod("gated", "{schedulingGates: [{name: x}], " + requesting("{cpu: '2'}").substr(1));
  const auto nominate = [&](const std::string& node) {
    const api::Value patch = api::parse_yaml("status: {nominatedNodeName: " + node + "}").value();
    REQUIRE(f.api.patch_now(kPods.at("a", "gated").sub("status"), patch).has_value());
    f.loop.run(20s);
  };
  f.start();
  nominate("n1");
  f.add_node("n1");
  f.add_pod("p", requesting("{cpu: '2'}"));
  f.loop.run(20s);
  CHECK(f.node_of("p").empty());
  nominate("null");
  CHECK(f.node_of("p") == "n1");
}

TEST_CASE("a pod keeps its place while its volume is provisioned") {
  Fixture f;
  const auto yaml = [](const std::string& text) { return api::parse_yaml(text).value(); };
  const client::Ref classes{"storage.k8s.io", "v1", "storageclasses"};
  const client::Ref claims = client::resources::kPersistentVolumeClaims.in("a");
  const auto patch = [&](const client::Ref& at, const std::string& text) {
    REQUIRE(f.api.patch_now(at, yaml(text)).has_value());
    f.loop.run(20s);
  };
  const auto selected = [&](const char* name) {
    const auto claim = f.api.find(claims.at("a", name));
    return claim->annotations()["volume.kubernetes.io/selected-node"].as_string();
  };
  f.add(
      classes,
      "{metadata: {name: disks}, provisioner: disk.test, volumeBindingMode: WaitForFirstConsumer}");
  for (const char* name : {"n1", "n2"}) f.add_node(name, "{zone: one}");
  f.start();
  for (const std::string name : {"p", "q"}) {
    f.add(claims, "{metadata: {name: " + name + "}, spec: {storageClassName: disks}}");
    f.add_pod(name,
              "{affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
              "[{topologyKey: zone, labelSelector: {matchLabels: {app: db}}}]}}, volumes: [{name: "
              "d, persistentVolumeClaim: {claimName: " +
                  name + "}}]}",
              "{app: db}");
    f.loop.run(20s);
    REQUIRE(f.scheduler.explain({"a", name}).has_value());
  }
  REQUIRE_FALSE(selected("p").empty());
  REQUIRE(selected("q").empty());
  SECTION("until it is bound") {
    f.add(client::resources::kPersistentVolumes,
          "{metadata: {name: v}, spec: {claimRef: {namespace: a, name: p}}}");
    patch(claims.at("a", "p"),
          "{metadata: {annotations: {pv.kubernetes.io/bind-completed: 'yes'}}, spec: {volumeName: "
          "v}}");
    patch(claims.at("a", "p").sub("status"), "{status: {phase: Bound}}");
    CHECK_FALSE(f.node_of("p").empty());
    CHECK(selected("q").empty());
  }
  SECTION("and reports a timeout") {
    f.loop.run(11min);
    CHECK(f.events("FailedScheduling") > 1);
    CHECK_FALSE(f.condition("p", "reason").empty());
  }
  SECTION("until it is preempted, which does not delete it") {
    f.add_pod("high", "{priority: 9}", "{app: db}");
    f.loop.run(20s);
    CHECK_FALSE(f.node_of("high").empty());
    REQUIRE(f.api.find(kPods.at("a", "p")));
    CHECK(f.status_of("p")["nominatedNodeName"].is_null());
  }
  SECTION("until it is deleted") {
    REQUIRE(f.api.remove_now(kPods.at("a", "p")).has_value());
    f.loop.run(20s);
    CHECK_FALSE(selected("q").empty());
  }
  SECTION("until its PVC is deleted") {
    REQUIRE(f.api.remove_now(claims.at("a", "p")).has_value());
    f.loop.run(20s);
    CHECK_FALSE(selected("q").empty());
  }
}

TEST_CASE("a pod is scheduled only if it owns its ephemeral PVC") {
  Fixture f;
  f.add_node("n1");
  f.add(client::resources::kPersistentVolumes, "{metadata: {name: v}}");
  for (const std::string name : {"p", "q"}) {
    f.add(client::resources::kPersistentVolumeClaims.in("a"),
          "{metadata: {name: " + name +
              "-d, ownerReferences: [{uid: uid-p, controller: true}]}, spec: {volumeName: v}, "
              "status: {phase: Bound}}");
    f.add_pod(name, "{volumes: [{name: d, ephemeral: {volumeClaimTemplate: {}}}]}");
  }
  f.start();
  CHECK(f.node_of("p") == "n1");
  CHECK(f.node_of("q").empty());
}

TEST_CASE("an empty zone label does not restrict a volume") {
  Fixture f;
  f.add_node("n1", "{topology.kubernetes.io/zone: z1}");
  f.add(client::resources::kPersistentVolumes,
        "{metadata: {name: v, labels: {topology.kubernetes.io/zone: ''}}}");
  f.add(client::resources::kPersistentVolumeClaims.in("a"),
        "{metadata: {name: c}, spec: {volumeName: v}, status: {phase: Bound}}");
  f.add_pod("p", "{volumes: [{name: d, persistentVolumeClaim: {claimName: c}}]}");
  f.start();
  CHECK(f.node_of("p") == "n1");
}

TEST_CASE("why a pod cannot have its volume") {
  const std::string bound = "spec: {volumeName: v}, status: {phase: Bound}";
  const std::string elsewhere =
      "nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: k, operator: "
      "Exists}]}]}}";
  const std::string rows[][4] = {
      // The PVC, the PV's metadata and spec, and the reason.
      {bound, "name: other", "", "persistentvolume \"v\" not found"},
      {"spec: {volumeName: v}, status: {phase: Lost}", "name: v", "", "bound to non-existent"},
      {bound, "name: v", elsewhere, "didn't match PersistentVolume's node affinity"},
      {bound, "name: v, labels: {failure-domain.beta.kubernetes.io/zone: z11__z2}", "",
       "no available volume zone"},
      {"spec: {storageClassName: s}", "name: v", "claimRef: {namespace: a, name: c}, " + elsewhere,
       "didn't find available"},
  };
  for (const auto& [claim, metadata, spec, reason] : rows) {
    Fixture f;
    f.add_node("n1", "{failure-domain.beta.kubernetes.io/zone: z1}");
    f.add({"storage.k8s.io", "v1", "storageclasses"},
          "{metadata: {name: s}, provisioner: a.test, volumeBindingMode: WaitForFirstConsumer}");
    f.add(client::resources::kPersistentVolumeClaims.in("a"),
          "{metadata: {name: c}, " + claim + "}");
    f.add(client::resources::kPersistentVolumes,
          "{metadata: {" + metadata + "}, spec: {" + spec + "}}");
    f.add_pod("p", "{volumes: [{name: d, persistentVolumeClaim: {claimName: c}}]}");
    f.start();
    const std::string message = f.condition("p", "message");
    INFO(message);
    CHECK(message.find(reason) != std::string::npos);
  }
}

TEST_CASE("pods that share an unbound PVC go to one node") {
  Fixture f;
  f.add({"storage.k8s.io", "v1", "storageclasses"},
        "{metadata: {name: s}, provisioner: a.test, volumeBindingMode: WaitForFirstConsumer}");
  f.add(client::resources::kPersistentVolumeClaims.in("a"),
        "{metadata: {name: c}, spec: {storageClassName: s}}");
  for (const char* name : {"p", "q"}) {
    f.add_node(name);
    f.add_pod(
        name,
        "{containers: [{name: c}], volumes: [{name: d, persistentVolumeClaim: {claimName: c}}]}");
  }
  f.start();
  const std::string node = f.status_of("p")["nominatedNodeName"].as_string();
  CHECK_FALSE(node.empty());
  CHECK(f.status_of("q")["nominatedNodeName"].as_string() == node);
}

TEST_CASE("a terminating pod is skipped with an Event") {
  Fixture f;
  f.add(client::resources::kPods.in("a"),
        "{metadata: {name: p, finalizers: [a.test/b]}, spec: {schedulerName: default-scheduler}}");
  f.start();
  REQUIRE(f.api.remove_now(client::resources::kPods.at("a", "p")).has_value());
  f.loop.run(5s);
  CHECK(std::ranges::any_of(f.api.all(kEvents), [](const auto& event) {
    return event->json().find("skip schedule deleting pod: a/p") != std::string_view::npos;
  }));
}

}  // namespace scheduler_test
