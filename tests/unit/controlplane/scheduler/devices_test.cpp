// Compares the DRA allocator with a slow reference implementation on small random clusters, then
// tests the scheduler's writes.
#include <catch2/catch_test_macros.hpp>

#include "builders.hpp"
#include "devices/allocator.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "skiff/lib/base/random.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace devices_test {

using namespace skiff;
using namespace skiff::scheduler;
using api::ObjectPtr;
using api::Value;
using skiff::test::FakeClient;
using skiff::test::Loop;
using skiff::test::Tasks;

namespace {

const client::Ref kClaims{"resource.k8s.io", "v1", "resourceclaims"};
const client::Ref kClasses{"resource.k8s.io", "v1", "deviceclasses"};
const client::Ref kSlices{"resource.k8s.io", "v1", "resourceslices"};

template <class T>
Ptr<T> object(const std::string& yaml) {
  auto parsed = api::parse_yaml(yaml);
  INFO(yaml);
  REQUIRE(parsed.has_value());
  return builders::stored<T>(std::move(*parsed));
}

const Ptr<resourcev1::DeviceClass>& any_class() {
  static const auto all = object<resourcev1::DeviceClass>("{metadata: {name: any}, spec: {}}");
  return all;
}

// A small random set of devices, some already allocated, and claims that request them.
struct World {
  Inventory inventory;
  AllocatedDevices allocated;
  std::vector<ClaimRequests> claims;
  NodeInfo node;
  std::string text;  // for the report of a failure

  explicit World(SeededRandom& random) {
    node.set_node(*builders::node("n1"));
    Value slice = *api::parse_yaml(
        "{metadata: {name: s}, spec: {driver: d, nodeName: n1, pool: {name: p, generation: 1, "
        "resourceSliceCount: 1}}}");
    const std::uint64_t devices = 1 + random.below(6);
    for (std::uint64_t i = 0; i < devices; ++i) {
      Value device = Value::object();
      device.set("name", "x" + std::to_string(i));
      device.member("attributes").member("bus").set("int", random.below(3));
      device.member("attributes").member("kind").set("string", random.below(2) == 0 ? "a" : "b");
      if (random.below(4) == 0) {
        device.set("taints",
                   Value::array({Value::object({{"key", "t"}, {"effect", "NoSchedule"}})}));
      }
      slice.member("spec").member("devices").push_back(std::move(device));
      if (random.below(5) == 0) {
        allocated.add(*object<resourcev1::AllocationResult>(
            "{devices: {results: [{driver: d, pool: p, device: x" + std::to_string(i) + "}]}}"));
        text += "taken: x" + std::to_string(i) + "\n";
      }
    }
    text += api::to_yaml(slice);
    inventory.set(builders::stored<resourcev1::ResourceSlice>(std::move(slice)));
    const std::uint64_t count = 1 + random.below(2);
    for (std::uint64_t i = 0; i < count; ++i) add_claim(random, i);
  }

  static std::string request(SeededRandom& random) {
    std::string out = "deviceClassName: any, allocationMode: ";
    out +=
        random.below(6) == 0 ? "All" : "ExactCount, count: " + std::to_string(1 + random.below(3));
    if (random.below(2) == 0) {
      out += R"(, selectors: [{cel: {expression: 'device.attributes["d"].kind == "a"'}}])";
    }
    if (random.below(2) == 0) out += ", tolerations: [{operator: Exists}]";
    return out;
  }

  void add_claim(SeededRandom& random, std::uint64_t number) {
    std::string yaml = "{metadata: {name: c" + std::to_string(number) +
                       ", namespace: a}, spec: {devices: {requests: [";
    const std::uint64_t requests = 1 + random.below(2);
    for (std::uint64_t r = 0; r < requests; ++r) {
      yaml += "{name: r" + std::to_string(r) + ", ";
      if (random.below(3) == 0) {
        yaml += "firstAvailable: [{name: one, " + request(random) + "}, {name: two, " +
                request(random) + "}]}, ";
      } else {
        yaml += "exactly: {" + request(random) + "}}, ";
      }
    }
    yaml += "]";
    if (random.below(2) == 0) {
      yaml += std::string(", constraints: [{") +
              (random.below(2) == 0 ? "matchAttribute" : "distinctAttribute") + ": d/bus" +
              (random.below(2) == 0 ? ", requests: [r0]" : "") + "}]";
    }
    yaml += "}}}";
    text += yaml + "\n";
    auto parsed = read_requests(object<resourcev1::ResourceClaim>(yaml),
                                [](const std::string&) { return any_class(); });
    REQUIRE(parsed.has_value());
    claims.push_back(std::move(*parsed));
  }

  const std::vector<Device>& devices() const {
    return inventory.pools_of(node).front().slices.front()->devices;
  }
};

// Checks each rule separately on a complete selection.
bool is_valid(const World& world, const DeviceSelection& selection) {
  std::vector<const Device*> used;
  for (std::size_t c = 0; c < selection.size(); ++c) {
    for (const SelectedDevice& selected : selection[c]) {
      if (world.allocated.is_exclusive(selected.device->id)) return false;
      if (std::ranges::find(used, selected.device) != used.end()) return false;
      used.push_back(selected.device);
      const resourcev1::ExactDeviceRequest request = selected.request->spec;
      if (!selected.device->spec.taints().empty() && request.tolerations().empty()) return false;
      const bool has_selector = !request.selectors().empty();
      if (has_selector && selected.device->attribute("d/kind").string() != "a") return false;
    }
    for (const Value& rule :
         world.claims[c].claim->json()["spec"]["devices"]["constraints"].items()) {
      std::vector<std::int64_t> values;
      for (const SelectedDevice& selected : selection[c]) {
        if (!rule["requests"].empty() && selected.request->parent_name != "r0") continue;
        values.push_back(selected.device->attribute("d/bus").int_());
      }
      const std::set<std::int64_t> distinct(values.begin(), values.end());
      if (rule.has("matchAttribute") && distinct.size() > 1) return false;
      if (rule.has("distinctAttribute") && distinct.size() != values.size()) return false;
    }
  }
  return true;
}

// Tries every assignment of devices to requests, and returns true if one is valid.
bool find_valid_selection(const World& world, DeviceSelection& selection, std::size_t claim,
                          std::size_t index) {
  if (claim == world.claims.size()) return is_valid(world, selection);
  const auto& requests = world.claims[claim].requests;
  if (index == requests.size()) return find_valid_selection(world, selection, claim + 1, 0);
  const std::vector<Device>& devices = world.devices();
  for (const DeviceRequest& request : requests[index]) {
    const bool has_selector = !request.spec.selectors().empty();
    std::uint32_t all = 0;
    for (std::size_t d = 0; d < devices.size(); ++d) {
      const bool fits = !has_selector || devices[d].attribute("d/kind").string() == "a";
      if (fits) all |= 1U << d;
    }
    for (std::uint32_t set = 1; set < 1U << devices.size(); ++set) {
      if (request.all ? set != all
                      : static_cast<std::size_t>(std::popcount(set)) != request.count) {
        continue;
      }
      const std::size_t before = selection[claim].size();
      for (std::size_t d = 0; d < devices.size(); ++d) {
        if ((set >> d & 1U) != 0) selection[claim].push_back({&devices[d], &request, {}});
      }
      if (find_valid_selection(world, selection, claim, index + 1)) return true;
      selection[claim].resize(before);
    }
  }
  return false;
}

}  // namespace

TEST_CASE("devices are found when and only when there are enough") {
  SeededRandom random(7);
  int served = 0;
  for (int i = 0; i < 3000; ++i) {
    const World world(random);
    INFO(world.text);
    DeviceSelection slow(world.claims.size());
    const bool possible = find_valid_selection(world, slow, 0, 0);
    Allocator allocator(world.inventory, world.allocated, world.claims);
    const auto selection = allocator.allocate(world.node);
    INFO((selection ? "" : selection.error().message));
    REQUIRE(selection.has_value() == possible);
    if (!selection) continue;
    // The allocator has its own copies of the requests, so only validity is compared.
    REQUIRE(is_valid(world, *selection));
    ++served;
  }
  CHECK(served > 500);
  CHECK(served < 2500);
}

TEST_CASE("allocation stays fast with many identical devices") {
  Value slice = *api::parse_yaml(
      "{metadata: {name: s}, spec: {driver: d, nodeName: n1, pool: {name: p, generation: 1, "
      "resourceSliceCount: 1}}}");
  for (int i = 0; i < 100; ++i) {
    Value device = Value::object({{"name", "x" + std::to_string(i)}});
    slice.member("spec").member("devices").push_back(std::move(device));
  }
  Inventory inventory;
  inventory.set(builders::stored<resourcev1::ResourceSlice>(std::move(slice)));
  const auto requests = read_requests(
      object<resourcev1::ResourceClaim>(
          "{metadata: {name: c}, spec: {devices: {requests: [{name: many, exactly: "
          "{deviceClassName: any, count: 16}}, {name: none, exactly: {deviceClassName: any, "
          "selectors: [{cel: {expression: 'device.driver == \"e\"'}}]}}]}}}"),
      [](const std::string&) { return any_class(); });
  const AllocatedDevices state;
  NodeInfo node;
  node.set_node(*builders::node("n1"));
  Allocator allocator(inventory, state, {*requests});
  // The search finishes instead of being aborted.
  CHECK(allocator.allocate(node).error().message == "cannot allocate all claims");
}

TEST_CASE("partitionable and shared devices") {
  Inventory inventory;
  AllocatedDevices state;
  NodeInfo node;
  node.set_node(*builders::node("n1"));
  const auto found = [&](const std::string& selector, const std::string& more = "") {
    auto requests = read_requests(
        object<resourcev1::ResourceClaim>(
            "{metadata: {name: c, namespace: a}, spec: {devices: {requests: [{name: r, exactly: "
            "{deviceClassName: any, selectors: [{cel: {expression: '" +
            selector + "'}}]" + more + "}}]}}}"),
        [](const std::string&) { return any_class(); });
    Allocator allocator(inventory, state, {*requests});
    const auto selection = allocator.allocate(node);
    if (!selection) return selection.error().message;
    const auto allocation =
        allocation_of(allocator.claims().front(), selection->front(), "n1", [] { return "share"; });
    state.add(*allocation);
    return api::to_json(allocation->devices().results()[0].json());
  };
  SECTION("halves of one memory") {
    inventory.set(object<resourcev1::ResourceSlice>(
        "{metadata: {name: counters}, spec: {driver: d, nodeName: n1, pool: {name: p, "
        "generation: 1, resourceSliceCount: 2}, sharedCounters: [{name: gpu, counters: "
        "{memory: {value: 8Gi}}}]}}"));
    inventory.set(object<resourcev1::ResourceSlice>(
        "{metadata: {name: devices}, spec: {driver: d, nodeName: n1, pool: {name: p, "
        "generation: 1, resourceSliceCount: 2}, devices: ["
        "{name: all, attributes: {size: {int: 2}}, consumesCounters: [{counterSet: gpu, counters: "
        "{memory: {value: 8Gi}}}]}, "
        "{name: a, attributes: {size: {int: 1}}, consumesCounters: [{counterSet: gpu, counters: "
        "{memory: {value: 4Gi}}}]}, "
        "{name: b, attributes: {size: {int: 1}}, consumesCounters: [{counterSet: gpu, counters: "
        "{memory: {value: 4Gi}}}]}]}}"));
    const std::string half = "device.attributes[\"d\"].size == 1";
    CHECK(found(half).find("\"device\":\"a\"") != std::string::npos);
    CHECK(found("device.attributes[\"d\"].size == 2") == "cannot allocate all claims");
    CHECK(found(half).find("\"device\":\"b\"") != std::string::npos);
    CHECK(found(half) == "cannot allocate all claims");
    CHECK(found("true", ", adminAccess: true").find("\"device\":\"all\"") != std::string::npos);
  }
  SECTION("shares of one link") {
    inventory.set(object<resourcev1::ResourceSlice>(
        "{metadata: {name: s}, spec: {driver: d, nodeName: n1, pool: {name: p, generation: 1, "
        "resourceSliceCount: 1}, devices: [{name: link, allowMultipleAllocations: true, capacity: "
        "{speed: {value: 10Gi, requestPolicy: {default: 1Gi, validRange: {min: 1Gi, step: "
        "1Gi}}}}}]}}"));
    const auto asks = [&](const std::string& speed) {
      return found("true", ", capacity: {requests: {speed: " + speed + "}}");
    };
    CHECK(asks("5632Mi").find("\"consumedCapacity\":{\"speed\":\"6Gi\"}") != std::string::npos);
    CHECK(asks("5Gi") == "cannot allocate all claims");
    CHECK(found("true").find("\"speed\":\"1Gi\"") != std::string::npos);
    CHECK(asks("3Gi").find("\"shareID\":\"share\"") != std::string::npos);
    CHECK(found("true") == "cannot allocate all claims");
    inventory.set(object<resourcev1::ResourceSlice>(
        "{metadata: {name: s}, spec: {driver: d, nodeName: n1, pool: {name: p, generation: 2, "
        "resourceSliceCount: 1}, devices: [{name: link}]}}"));
    CHECK(found("true") == "cannot allocate all claims");  // no longer shared, but still in use
  }
}

namespace {

struct Fixture {
  Loop loop;
  FakeClient api{loop.env};
  client::InformerFactory informers{loop.env, api};
  Scheduler scheduler{loop.env, api, informers, Options{}};
  Tasks tasks{loop};

  Fixture() {
    for (const char* node : {"n1", "n2"}) {
      REQUIRE(api.create_now(client::resources::kNodes, builders::node_value(node)).has_value());
    }
    add(kClasses,
        "{metadata: {name: gpu}, spec: {selectors: [{cel: {expression: "
        "'device.driver == \"gpu.test\"'}}], config: [{opaque: {driver: gpu.test, "
        "parameters: {mode: fast}}}]}}");
    add(kSlices,
        "{metadata: {name: s}, spec: {driver: gpu.test, nodeName: n2, pool: {name: n2, "
        "generation: 1, resourceSliceCount: 1}, devices: [{name: gpu-0}]}}");
    informers.start(tasks.group);
    scheduler.start(tasks.group);
    loop.run(1ms);
  }
  void add(const client::Ref& at, const std::string& yaml) {
    REQUIRE(api.create_now(at, *api::parse_yaml(yaml)).has_value());
  }
  void add_claim(const std::string& name) {
    add(kClaims, "{metadata: {name: " + name +
                     ", namespace: a}, spec: {devices: {requests: [{name: gpu, exactly: "
                     "{deviceClassName: gpu, allocationMode: ExactCount, count: 1}}]}}}");
  }
  void add_pod(const std::string& name, const std::string& claim) {
    const std::string spec = "{resourceClaims: [{name: gpu, resourceClaimName: " + claim +
                             "}], containers: [{name: c}]}";
    REQUIRE(api.create_now(client::resources::kPods, builders::pod_value(name, spec)).has_value());
  }
  Value claim(const std::string& name) { return api.find(kClaims.at("a", name))->root(); }
  std::string node_of(const std::string& pod) {
    return (*api.find(client::resources::kPods.at("a", pod)))["spec"]["nodeName"].as_string();
  }
  std::string message(const std::string& pod) {
    const auto found = api.find(client::resources::kPods.at("a", pod));
    return (*found)["status"]["conditions"][std::size_t{0}]["message"].as_string();
  }
};

}  // namespace

TEST_CASE("a pod gets a device, and the next waits until it is free") {
  Fixture f;
  f.add_claim("one");
  f.add_claim("two");
  f.add_pod("p", "one");
  f.add_pod("q", "two");
  f.loop.run(5s);
  CHECK(f.node_of("p") == "n2");
  const Value one = f.claim("one");
  const Value& allocation = one["status"]["allocation"];
  CHECK(allocation["devices"] ==
        *api::parse_yaml("{results: [{request: gpu, driver: gpu.test, pool: n2, device: gpu-0}], "
                         "config: [{source: FromClass, requests: [gpu], opaque: {driver: gpu.test, "
                         "parameters: {mode: fast}}}]}"));
  CHECK(allocation["nodeSelector"] ==
        *api::parse_yaml("{nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, "
                         "values: [n2]}]}]}"));
  CHECK(one["status"]["reservedFor"][std::size_t{0}]["name"].as_string() == "p");
  CHECK(one["metadata"]["finalizers"][std::size_t{0}].as_string() ==
        "resource.kubernetes.io/delete-protection");
  CHECK(f.node_of("q").empty());
  CHECK(f.message("q").starts_with("0/2 nodes are available: 2 cannot allocate all claims."));
  const auto reason = f.scheduler.explain({"a", "q"});
  REQUIRE(reason.has_value());
  CHECK(reason->nodes[1].rejections.front().advice ==
        "request gpu of claim two needs 1 of class gpu: 1 of 1 devices match, 0 of them free");

  Value freed = one;
  freed.set("status", Value::object());
  REQUIRE(f.api.update_now(kClaims.at("a", "one").sub("status"), freed).has_value());
  f.loop.run(10s);
  CHECK(f.node_of("q") == "n2");
}

TEST_CASE("a pod is not scheduled before its ResourceClaim exists") {
  Fixture f;
  f.add_pod("p", "late");
  f.loop.run(5s);
  CHECK(f.message("p").empty());
  CHECK(f.scheduler.explain({"a", "p"})->gated_reason == "resourceclaim \"late\" not found");
  f.add_claim("late");
  f.loop.run(1s);
  CHECK(f.node_of("p") == "n2");
}

TEST_CASE("a claim is deallocated if its node cannot fit the pod") {
  Fixture f;
  f.add_claim("one");
  Value claim = f.claim("one");
  claim.set(
      "status",
      *api::parse_yaml("{allocation: {devices: {results: [{request: gpu, driver: gpu.test, "
                       "pool: n9, device: x}]}, nodeSelector: {nodeSelectorTerms: "
                       "[{matchFields: [{key: metadata.name, operator: In, values: [n9]}]}]}}}"));
  SECTION("without consumers") {}
  SECTION("after two pods have reserved it") {
    claim.member("status").set("reservedFor", *api::parse_yaml("[{uid: uid-p}, {uid: uid-q}]"));
    f.add_pod("q", "one");
  }
  REQUIRE(f.api.update_now(kClaims.at("a", "one").sub("status"), claim).has_value());
  f.add_pod("p", "one");
  f.loop.run(20s);
  CHECK(f.node_of("p") == "n2");
}

TEST_CASE("an extended resource is backed by a DeviceClass") {
  Fixture f;
  f.add(kClasses, "{metadata: {name: plain}, spec: {extendedResourceName: gpu.test/gpu}}");
  const std::string spec =
      "{initContainers: [{name: first, resources: {requests: {gpu.test/gpu: '1'}}}], "
      "containers: [{name: c, resources: {requests: {cpu: 100m, gpu.test/gpu: '1'}}}]}";
  for (const char* name : {"p", "q"}) {
    REQUIRE(
        f.api.create_now(client::resources::kPods, builders::pod_value(name, spec)).has_value());
  }
  f.loop.run(5s);
  CHECK(f.node_of("p") == "n2");
  CHECK(f.node_of("q").empty());
  const auto claims = f.api.all(kClaims);
  REQUIRE(claims.size() == 1);
  const Value& request = (*claims[0])["spec"]["devices"]["requests"][std::size_t{0}];
  CHECK(request ==
        *api::parse_yaml("{name: container-1-request-1, exactly: {deviceClassName: plain, "
                         "allocationMode: ExactCount, count: 1}}"));
  CHECK((*claims[0])["status"]["reservedFor"][std::size_t{0}]["name"].as_string() == "p");
  const auto pod = f.api.find(client::resources::kPods.at("a", "p"));
  const Value& reported = (*pod)["status"]["extendedResourceClaimStatus"];
  CHECK(reported["resourceClaimName"].as_string() == claims[0]->name());
  CHECK(
      api::to_json(reported["requestMappings"]) ==
      api::to_json(*api::parse_yaml("[{containerName: c, resourceName: gpu.test/gpu, requestName: "
                                    "container-1-request-1}, {containerName: first, resourceName: "
                                    "gpu.test/gpu, requestName: container-1-request-1}]")));
}

TEST_CASE("a selector error on one node makes the pod unschedulable") {
  Fixture f;
  f.add(kSlices,
        "{metadata: {name: t}, spec: {driver: gpu.test, nodeName: n1, pool: {name: n1, "
        "generation: 1, resourceSliceCount: 1}, devices: [{name: gpu-0, attributes: "
        "{fast: {bool: true}}}]}}");
  f.add(kClaims,
        "{metadata: {name: c, namespace: a}, spec: {devices: {requests: [{name: gpu, "
        "exactly: {deviceClassName: gpu, count: 1, selectors: [{cel: {expression: "
        "'device.attributes[\"gpu.test\"].fast'}}]}}]}}}");
  f.add_pod("p", "c");
  f.loop.run(5s);
  CHECK(f.node_of("p").empty());
  CHECK(f.message("p").find("claim a/c: selector #0: CEL runtime error: no such key: fast") !=
        std::string::npos);
}

TEST_CASE("devices that a selector fails on, or that others use, count as upstream") {
  NodeInfo node;
  node.set_node(*builders::node("n1"));
  Inventory inventory;
  inventory.set(object<resourcev1::ResourceSlice>(R"(
metadata: {name: s}
spec:
  driver: d
  nodeName: n1
  pool: {name: p, resourceSliceCount: 1}
  devices:
  - {name: old, allowMultipleAllocations: true, capacity: {ram: {value: '1'}}}
  - {name: new, attributes: {fast: {bool: true}}})"));
  // `use` says how another claim has the device "old".
  const auto allocate = [&](const std::string& request, const std::string& use) {
    AllocatedDevices allocated;
    allocated.add(*object<resourcev1::AllocationResult>(
        "{devices: {results: [{driver: d, pool: p, device: old" + use + "}]}}"));
    const auto claim = object<resourcev1::ResourceClaim>(
        "{metadata: {name: c}, spec: {devices: {requests: [{name: r, exactly: {" + request +
        "}}]}}}");
    const auto requests = read_requests(claim, [](const std::string&) { return any_class(); });
    Allocator allocator(inventory, allocated, {requests.value()});
    const Result<DeviceSelection> found = allocator.allocate(node);
    return found ? found->at(0).at(0).device->id : "none";
  };
  const std::string fast = R"(, selectors: [{cel: {expression: 'device.attributes["d"].fast'}}])";
  CHECK(allocate("count: 1" + fast, "") == "d/p/new");
  CHECK(allocate("allocationMode: All" + fast, "") == "none");
  CHECK(allocate("allocationMode: All", ", shareID: a, consumedCapacity: {ram: '1'}") == "d/p/new");
}

}  // namespace devices_test
