// Fuzzes the write path. The input bytes choose a valid object, changes to it that follow its
// schema, and how it is written. What is stored must decode to what was admitted.
#include "fuzz.hpp"
#include "serializer/protobuf.hpp"
#include "shared_cluster.hpp"
#include "support/api_objects.hpp"

using namespace skiff;
using api::Value;
using api::test::Choices;

namespace {

constexpr std::string_view kObjects = R"(
- {apiVersion: v1, kind: Pod, spec: &pod {restartPolicy: Always, containers: [{name: a, image: a}]}}
- {apiVersion: v1, kind: Service, spec: {ports: [{port: 80}]}}
- {apiVersion: v1, kind: ConfigMap}
- {apiVersion: v1, kind: Secret}
- {apiVersion: v1, kind: ServiceAccount}
- {apiVersion: v1, kind: Node}
- {apiVersion: v1, kind: Endpoints, subsets: [{addresses: [{ip: 10.0.0.1}], ports: [{port: 80}]}]}
- {apiVersion: v1, kind: LimitRange, spec: {limits: [{type: Container}]}}
- {apiVersion: v1, kind: ResourceQuota}
- {apiVersion: v1, kind: PersistentVolume, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}}
- {apiVersion: v1, kind: PersistentVolumeClaim, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
- {apiVersion: apps/v1, kind: Deployment, spec: &workload {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: StatefulSet, spec: *workload}
- {apiVersion: apps/v1, kind: DaemonSet, spec: *workload}
- {apiVersion: apps/v1, kind: ReplicaSet, spec: *workload}
- {apiVersion: batch/v1, kind: Job, spec: &job {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}
- {apiVersion: batch/v1, kind: CronJob, spec: {schedule: "0 3 * * *", jobTemplate: {spec: *job}}}
- {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, spec: &scaler {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}}
- apiVersion: autoscaling/v1
  kind: HorizontalPodAutoscaler
  spec: *scaler
  metadata:
    annotations:
      autoscaling.alpha.kubernetes.io/behavior: '{"scaleUp":"of the wrong type"}'
      autoscaling.alpha.kubernetes.io/conditions: '[1]'
      autoscaling.alpha.kubernetes.io/metrics: '[{"type":"Pods","pods":{"metricName":"a","targetAverageValue":"1","selector":[]}}]'
- {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, spec: *scaler}
- {apiVersion: networking.k8s.io/v1, kind: Ingress, spec: {defaultBackend: {service: {name: a, port: {number: 80}}}}}
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, spec: {podSelector: {}}}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, endpoints: [{addresses: [10.0.0.1]}]}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, spec: {minAvailable: 1}}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, roleRef: {kind: Role, name: a}, subjects: [{kind: User, name: a}]}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: example.com/a}
- {apiVersion: storage.k8s.io/v1, kind: CSIDriver, spec: {}}
- {apiVersion: coordination.k8s.io/v1, kind: Lease}
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}}
- {apiVersion: resource.k8s.io/v1, kind: ResourceSlice, spec: {driver: example.com, nodeName: a, pool: {name: a, resourceSliceCount: 1}, devices: [{name: a}]}}
)";

// Replaces or removes one field, at any depth.
void change_field(const api::Type& type, Value& object, Choices& choices, int depth = 0) {
  if (type.fields.empty() || !object.is_object()) return;
  const api::Field* field = &type.fields[choices.below(type.fields.size())];
  if (!object.empty() && choices.one_in(2)) {
    field = type.field(object.members()[choices.below(object.size())].name);
  }
  if (field == nullptr) return;
  Value* child = object.find(field->name);
  if (child != nullptr && field->type != nullptr && field->kind != api::Kind::map &&
      choices.below(8) != 7) {
    if (child->is_array() && !child->empty()) {
      child = &child->mutable_items()[choices.below(child->size())];
    }
    change_field(*field->type, *child, choices, depth + 1);
  } else if (choices.below(8) == 7) {
    object.erase(field->name);
  } else {
    object.set(field->name, api::test::ObjectMaker(choices).field(*field, depth + 3));
  }
}

void expect_equal(const Value& a, const Value& b, const char* what) {
  if (a == b) return;
  const std::string where = api::test::difference(api::to_json(a), api::to_json(b));
  fmt::print(stderr, "{}: {}: {}\n", a["kind"].as_string(), what, where);
  SKIFF_ASSERT(false, what);
}

// Protobuf cannot tell an empty list from an absent one, and JSON encodes some absent ones as null.
Value without_empty_lists(Value value) {
  if (value.is_array()) {
    for (Value& item : value.mutable_items()) item = without_empty_lists(std::move(item));
  }
  if (!value.is_object()) return value;
  Value out = Value::object();
  for (const api::Member& member : value.members()) {
    if (member.value != Value::array() && !member.value.is_null())
      out.set(member.name, without_empty_lists(member.value));
  }
  return out;
}

void check_decoding(const api::Resource& resource, const Value& stored) {
  Value decoded = stored;
  std::vector<std::string> unknown;
  SKIFF_ASSERT(api::decode(*resource.type, decoded, &unknown) && unknown.empty(),
               "the stored object decodes strictly");
  expect_equal(without_empty_lists(stored), without_empty_lists(decoded),
               "decoding does not change the stored object");
}

class Writer {
 public:
  Writer(test::Cluster& cluster, const api::Resource& resource, std::string name)
      : cluster_(cluster), resource_(resource), name_(std::move(name)) {
    collection_ = resource.group.empty() ? "/api" : fmt::format("/apis/{}", resource.group);
    collection_ += fmt::format("/{}{}/{}", resource.version,
                               resource.namespaced ? "/namespaces/default" : "", resource.plural);
    path_ = collection_ + "/" + name_;
  }
  ~Writer() { test::check_response(cluster_.send("DELETE", path_, "")); }

  // Returns the admitted object, or null.
  Value write(Value object, bool create, Choices& choices) {
    if (!object["metadata"].is_object()) object.set("metadata", Value::object());
    object.member("metadata").set("name", name_);
    const test::Recorder response = send(std::move(object), create, choices);
    test::check_response(response);
    if (response.status >= 300) return {};
    admitted_ = api::parse_json(response.body).value();
    return admitted_;
  }

  // Checks the result of the last successful write, which later failed writes must not change.
  void check() {
    if (!admitted_.is_null()) check_stored(admitted_);
  }

 private:
  test::Recorder send(Value object, bool create, Choices& choices) {
    const std::string json = api::to_json(object);
    const std::string target = create ? collection_ : path_;
    const char* method = create ? "POST" : "PUT";
    switch (choices.below(create ? 3 : 6)) {
      case 1:
        if (!api::decode(*resource_.type, object, nullptr)) break;
        return cluster_.send(method, target,
                             http::join(apiserver::protobuf::write_body(api::Object::make(object))),
                             "application/vnd.kubernetes.protobuf");
      case 2:
        object.member("metadata").erase("managedFields");
        return cluster_.send("PATCH", path_ + "?fieldManager=a&force=true", api::to_json(object),
                             "application/apply-patch+yaml");
      case 3:
        return cluster_.send("PATCH", path_, json, "application/merge-patch+json");
      case 4:
        return cluster_.send("PATCH", path_, json, "application/strategic-merge-patch+json");
      case 5:
        return cluster_.send("PUT", path_ + "/status", json);
    }
    return cluster_.send(method, target, json);
  }

  void check_stored(const Value& admitted) {
    const test::Recorder read = cluster_.get(path_);
    if (read.status == 404 && admitted["metadata"].has("deletionTimestamp")) return;
    const Value stored = api::parse_json(read.body).value();
    expect_equal(admitted, stored, "the stored object is the admitted one");

    check_decoding(resource_, stored);
    const api::ResourcePtr storage =
        cluster_.registry().catalog().stored(resource_.group, resource_.plural);
    const registry::Target target{storage, resource_.namespaced ? "default" : "", name_, ""};
    check_decoding(*storage,
                   api::parse_json(cluster_.registry().get(target).value()->value).value());

    test::Call call{.target = path_};
    call.headers.add("Accept", "application/vnd.kubernetes.protobuf");
    Value binary = apiserver::protobuf::parse_body(cluster_.send_request(call).body).value();
    SKIFF_ASSERT(api::decode(*resource_.type, binary, nullptr), "the protobuf form decodes");
    expect_equal(without_empty_lists(stored), without_empty_lists(binary),
                 "protobuf clients read the same object");

    const test::Recorder again = cluster_.send("PUT", path_, read.body);
    if (again.status != 200) std::fprintf(stderr, "%s\n", again.body.c_str());
    SKIFF_ASSERT(again.status == 200, "the stored object is valid");
  }

  test::Cluster& cluster_;
  const api::Resource& resource_;
  std::string name_, collection_, path_;
  Value admitted_;
};

const Value& objects() {
  static const Value all = api::parse_yaml(kObjects).value();
  return all;
}

// Also creates what the admission of `object` requires.
api::ResourcePtr prepare(test::Cluster& cluster, const Value& object) {
  const auto& api_version = object["apiVersion"].as_string();
  const auto& kind = object["kind"].as_string();
  if (kind == "Pod") {
    cluster.send("POST", "/api/v1/namespaces/default/serviceaccounts",
                 R"({"metadata":{"name":"default"}})");
  }
  const std::size_t slash = api_version.find('/');
  return cluster.registry().catalog().find_kind(
      slash == std::string::npos ? "" : api_version.substr(0, slash), api_version.substr(slash + 1),
      kind);
}

// Nothing would be checked for a kind whose object is always refused.
void check_objects_are_admitted() {
  test::Cluster cluster;
  for (const Value& object : objects().items()) {
    const api::ResourcePtr resource = prepare(cluster, object);
    Choices none{std::span<const std::uint8_t>()};
    if (Writer(cluster, *resource, "x").write(object, true, none).is_null()) {
      std::fprintf(stderr, "%s\n", api::to_json(object).c_str());
      SKIFF_ASSERT(false, "each unchanged object is admitted");
    }
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static int count = 0;  // finalizers can keep an earlier object from being deleted
  if (count == 0) check_objects_are_admitted();
  Choices choices({data, size});
  Value object = objects()[choices.below(objects().size())];
  const std::string api_version = object["apiVersion"].as_string();
  const std::string kind = object["kind"].as_string();
  test::Cluster& cluster = test::shared_cluster(500);
  const api::ResourcePtr resource = prepare(cluster, object);
  Writer writer(cluster, *resource, "x" + std::to_string(++count));
  bool exists = false;
  for (int writes = 0; writes < 4 && (writes == 0 || !choices.done()); ++writes) {
    Value changed = object;
    for (std::size_t n = choices.below(4); n > 0; --n)
      change_field(*resource->type, changed, choices);
    changed.set("apiVersion", api_version);
    changed.set("kind", kind);
    Value admitted = writer.write(std::move(changed), !exists, choices);
    if (admitted.is_null()) continue;
    exists = true;
    object = std::move(admitted);
    object.member("metadata").erase("resourceVersion");
  }
  writer.check();
  return 0;
}

// Each object unchanged, and each with arbitrary changes.
std::span<const std::string_view> fuzz_seeds() {
  static const std::vector<std::string> inputs = [] {
    std::vector<std::string> all;
    SeededRandom random(1);
    for (std::size_t i = 0; i < objects().size(); ++i) {
      all.push_back({'\0', static_cast<char>(i)});
      all.push_back(all.back());
      while (all.back().size() < 64) all.back() += static_cast<char>(random.below(256));
    }
    return all;
  }();
  static const std::vector<std::string_view> seeds(inputs.begin(), inputs.end());
  return seeds;
}
