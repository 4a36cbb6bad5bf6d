#include <catch2/catch_test_macros.hpp>

#include "skiff/api/quota.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/lib/base/random.hpp"

namespace quota_test {

using namespace skiff;
using namespace skiff::api;

namespace {

const GroupResource kPods{"", "pods"};

Value yaml(std::string_view text) { return parse_yaml(text).value(); }

std::string text(const ResourceList& amounts) {
  std::string out;
  for (const auto& [name, quantity] : amounts) out += name + "=" + quantity.to_string() + " ";
  return out;
}

}  // namespace

TEST_CASE("pod requests combine containers, sidecars and the largest init container") {
  struct Row {
    std::string_view pod;
    std::string_view requests;
    std::string_view limits;
  };
  const Row rows[] = {
      {"spec: {containers: [{name: a}]}", "", ""},
      {"spec: {containers: [{name: a, resources: {requests: {cpu: 100m}, limits: {cpu: '1'}}},"
       " {name: b, resources: {requests: {cpu: 200m, memory: 1Gi}}}]}",
       "cpu=300m memory=1Gi ", "cpu=1 "},
      // Init containers run in sequence: the largest counts if it exceeds the containers' sum.
      {"spec: {containers: [{name: a, resources: {requests: {cpu: 100m}}}],"
       " initContainers: [{name: i, resources: {requests: {cpu: 250m}}},"
       " {name: j, resources: {requests: {cpu: 200m}}}]}",
       "cpu=250m ", ""},
      // A sidecar runs beside the init containers after it, and beside the others.
      {"spec: {containers: [{name: a, resources: {requests: {cpu: 100m}}}],"
       " initContainers: [{name: s, restartPolicy: Always, resources: {requests: {cpu: 50m}}},"
       " {name: j, resources: {requests: {cpu: 200m}}}]}",
       "cpu=250m ", ""},
      {"spec: {containers: [{name: a}], initContainers: [{name: s, restartPolicy: Always,"
       " resources: {requests: {memory: 1Mi}}}, {name: j, resources: {requests: {cpu: 200m}}}]}",
       "cpu=200m memory=1Mi ", ""},
      {"spec: {overhead: {cpu: 10m}, containers: [{name: a, resources: {requests: {cpu: 100m},"
       " limits: {memory: 1Gi}}}]}",
       "cpu=110m ", "memory=1Gi "},
      {"spec: {resources: {requests: {cpu: '2'}}, containers: [{name: a, resources: {requests:"
       " {cpu: 100m, memory: 1Mi}}}]}",
       "cpu=2 memory=1Mi ", ""},
      // A resize that has not happened yet: the greater of both.
      {"spec: {containers: [{name: a, resources: {requests: {cpu: 100m}}}]}\n"
       "status: {containerStatuses: [{name: a, allocatedResources: {cpu: 300m}, resources:"
       " {requests: {cpu: 200m}}}]}",
       "cpu=300m ", ""},
  };
  for (const Row& row : rows) {
    INFO(row.pod);
    CHECK(text(pod_requests(yaml(row.pod))) == row.requests);
    CHECK(text(pod_limits(yaml(row.pod))) == row.limits);
  }
}

TEST_CASE("each quota resource name maps to one kind") {
  struct Row {
    std::string_view name;
    std::string_view kind;
  };
  const Row rows[] = {
      {"pods", "pods"},
      {"cpu", "pods"},
      {"requests.example.com/gpu", "pods"},
      {"hugepages-2Mi", "pods"},
      {"limits.memory", "pods"},
      {"limits.example.com/gpu", ""},
      {"requests.storage", "persistentvolumeclaims"},
      {"gold.storageclass.storage.k8s.io/requests.storage", "persistentvolumeclaims"},
      {"gold.storageclass.storage.k8s.io/size", ""},
      {"services.nodeports", "services"},
      {"count/deployments.apps", "deployments.apps"},
      {"count/pods", "pods"},
      {"big.deviceclass.resource.k8s.io/devices", "resourceclaims.resource.k8s.io"},
      {"nonsense", ""},
  };
  for (const Row& row : rows) {
    INFO(row.name);
    const auto kind = quota_group_resource(row.name);
    const std::string got =
        !kind ? "" : kind->resource + (kind->group.empty() ? "" : "." + kind->group);
    CHECK(got == row.kind);
  }
}

TEST_CASE("quota usage of objects") {
  struct Row {
    GroupResource kind;
    std::string_view object;
    std::string_view usage;
  };
  const Row rows[] = {
      {{"apps", "replicasets"}, "{}", "count/replicasets.apps=1 "},
      {{"", "secrets"}, "{}", "count/secrets=1 secrets=1 "},
      {kPods, "status: {phase: Failed}", "count/pods=1 "},
      {kPods, "spec: {containers: [{resources: {requests: {cpu: '1', example.com/gpu: '2'}}}]}",
       "count/pods=1 cpu=1 pods=1 requests.cpu=1 requests.example.com/gpu=2 "},
      {{"", "services"},
       "spec: {type: ClusterIP, ports: [{port: 80}]}",
       "count/services=1 services=1 services.loadbalancers=0 services.nodeports=0 "},
      {{"", "services"},
       "spec: {type: LoadBalancer, ports: [{port: 80}, {port: 81}]}",
       "count/services=1 services=1 services.loadbalancers=1 services.nodeports=2 "},
      {{"", "services"},
       "spec: {type: LoadBalancer, allocateLoadBalancerNodePorts: false,"
       " ports: [{port: 80, nodePort: 30000}, {port: 81}]}",
       "count/services=1 services=1 services.loadbalancers=1 services.nodeports=1 "},
      {{"", "persistentvolumeclaims"},
       "spec: {storageClassName: gold, resources: {requests: {storage: 1Gi}}}",
       "count/persistentvolumeclaims=1 "
       "gold.storageclass.storage.k8s.io/persistentvolumeclaims=1 "
       "gold.storageclass.storage.k8s.io/requests.storage=1Gi "
       "persistentvolumeclaims=1 requests.storage=1Gi "},
      {{"resource.k8s.io", "resourceclaims"},
       "spec: {devices: {requests: [{exactly: {deviceClassName: a, count: 2}},"
       " {firstAvailable: [{deviceClassName: a, count: 1}, {deviceClassName: a, count: 3}]}]}}",
       "a.deviceclass.resource.k8s.io/devices=5 count/resourceclaims.resource.k8s.io=1 "},
  };
  for (const Row& row : rows) {
    INFO(row.object);
    CHECK(text(quota_usage(row.kind, yaml(row.object))) == row.usage);
  }
}

TEST_CASE("quota scopes select pods") {
  struct Row {
    std::string_view scope;
    std::string_view pod;
    bool counts;
  };
  const Row rows[] = {
      {"scopes: [Terminating]", "spec: {activeDeadlineSeconds: 5}", true},
      {"scopes: [Terminating]", "{}", false},
      {"scopes: [NotTerminating]", "{}", true},
      {"scopes: [BestEffort]", "status: {qosClass: BestEffort}", true},
      {"scopes: [BestEffort, Terminating]", "status: {qosClass: BestEffort}", false},
      {"scopes: [NotBestEffort]", "status: {qosClass: Burstable}", true},
      {"scopes: [PriorityClass]", "spec: {priorityClassName: high}", true},
      {"scopes: [PriorityClass]", "{}", false},
      {"scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values:"
       " [high]}]}",
       "spec: {priorityClassName: high}", true},
      {"scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: NotIn, values:"
       " [high]}]}",
       "spec: {priorityClassName: high}", false},
      {"scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: DoesNotExist}]}",
       "{}", true},
      {"scopes: [CrossNamespacePodAffinity]",
       "spec: {affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution:"
       " [{topologyKey: a, namespaces: [b]}]}}}",
       true},
      {"scopes: [VolumeAttributesClass]", "{}", false},
  };
  for (const Row& row : rows) {
    INFO(row.scope << " " << row.pod);
    Value spec = yaml(row.scope);
    spec.set("hard", yaml("{pods: '5'}"));
    const QuotaTally tally(spec);
    const Value pod = yaml(row.pod);
    CHECK(tally.increase(kPods, nullptr, &pod).size() == (row.counts ? 1U : 0U));
  }
}

TEST_CASE("a CPU quota requires requests on every container") {
  const QuotaTally tally(yaml("hard: {limits.cpu: '1', requests.memory: 1Gi, pods: '3'}"));
  CHECK(tally.missing_constraints(
            yaml("spec: {containers: [{name: b}, {name: a, resources: {limits: {cpu: "
                 "'1'}}}]}")) == "limits.cpu for: b; requests.memory for: a,b");
  CHECK(tally
            .missing_constraints(
                yaml("spec: {resources: {limits: {cpu: '1'}}, containers: [{name: b}]}"))
            .empty());
}

TEST_CASE("pods stuck in Terminating stop using compute quota but count as objects") {
  QuotaTally tally(yaml("hard: {pods: '5', count/pods: '5'}"));
  const Value pod = yaml(
      "metadata: {uid: u, deletionTimestamp: '2026-01-01T00:00:30Z', deletionGracePeriodSeconds:"
      " 30}");
  tally.change(kPods, nullptr, &pod);
  const WallTime stuck = parse_time("2026-01-01T00:01:00Z").value();
  CHECK(tally.next_stuck_time() == stuck);
  CHECK_FALSE(tally.release_stuck_pods(stuck));
  CHECK(text(tally.used()) == "count/pods=1 pods=1 ");
  CHECK(tally.release_stuck_pods(stuck + 1s));
  CHECK(text(tally.used()) == "count/pods=1 pods=0 ");
  CHECK_FALSE(tally.next_stuck_time());
  tally.change(kPods, &pod, nullptr);
  CHECK(text(tally.used()) == "count/pods=0 pods=0 ");
}

// After any sequence of changes, the running total equals a recount.
TEST_CASE("a running total never drifts") {
  SeededRandom random(7);
  const auto below = [&](std::uint8_t n) {
    std::uint8_t byte = 0;
    random.fill({&byte, 1});
    return byte % n;
  };
  const Value spec =
      yaml("{hard: {pods: '9', cpu: '9', count/pods: '9'}, scopes: [NotTerminating]}");
  const WallTime start = parse_time("2026-01-01T00:00:00Z").value();
  const auto created = [&](int name) {
    Value pod = Value::object();
    pod.member("metadata").set("uid", "u" + std::to_string(name));
    if (below(3) == 0) pod.member("spec").set("activeDeadlineSeconds", 5);
    Value container = Value::object();
    container.member("resources").member("requests").set("cpu", std::to_string(below(4)) + "00m");
    pod.member("spec").member("containers").push_back(std::move(container));
    pod.member("status").set("phase", below(4) == 0 ? "Succeeded" : "Running");
    if (below(3) == 0) {
      pod.member("metadata")
          .set("deletionTimestamp", format_time(start + std::chrono::seconds(below(100))));
      pod.member("metadata").set("deletionGracePeriodSeconds", below(30));
    }
    return pod;
  };
  for (int run = 0; run < 50; ++run) {
    QuotaTally running(spec);
    std::map<int, Value> pods;
    WallTime now = start;
    for (int step = 0; step < 60; ++step) {
      const int name = below(6);
      const auto at = pods.find(name);
      if (at != pods.end() && below(3) == 0) {
        running.change(kPods, &at->second, nullptr);
        pods.erase(at);
      } else {
        Value next = created(name);
        running.change(kPods, at == pods.end() ? nullptr : &at->second, &next);
        pods.insert_or_assign(name, std::move(next));
      }
      now += std::chrono::seconds(below(4));
      running.release_stuck_pods(now);
      QuotaTally anew(spec);
      for (const auto& [n, pod] : pods) anew.change(kPods, nullptr, &pod);
      anew.release_stuck_pods(now);
      REQUIRE(text(running.used()) == text(anew.used()));
    }
  }
}

TEST_CASE(
    "an empty storage class annotation overrides the spec for binding, as it does for quota") {
  const Value claim = yaml(
      "{metadata: {annotations: {volume.beta.kubernetes.io/storage-class: ''}}, spec: "
      "{storageClassName: fast}}");
  CHECK(storage_class_of(corev1::PersistentVolumeClaim(claim)).empty());
}

}  // namespace quota_test
