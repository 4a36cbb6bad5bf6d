// Server-side apply: rows follow the documentation ("Server-Side Apply") and KEP-555.
#include "skiff/api/apply.hpp"

#include <catch2/catch_test_macros.hpp>
#include <map>
#include <optional>

#include "skiff/api/codec.hpp"

namespace apply_test {

using namespace skiff;
using namespace skiff::api;

namespace {

Value yaml(std::string_view text) {
  auto v = parse_yaml(text);
  INFO(text);
  REQUIRE(v.has_value());
  return std::move(*v);
}

// One object and its field managers. Writes are one second apart.
class Fixture {
 public:
  Fixture(std::string_view group, std::string_view version, std::string_view kind)
      : resource_(*find_kind(group, version, kind)),
        api_version_(GroupVersion{std::string(group), std::string(version)}.to_string()) {}

  Result<void> apply(std::string_view manager, std::string_view config, bool force = false) {
    const FieldWrite write = by(manager);
    SKIFF_TRY(Applied applied, apply_configuration(write, live_ ? &*live_ : nullptr, managed_,
                                                   named(yaml(config)), force));
    finish(applied.document);
    const bool same = live_ && *live_ == applied.document;
    if (!same || !equal_ignoring_timestamps(managed_, applied.managed_fields)) {
      managed_ = std::move(applied.managed_fields);
    }
    live_ = std::move(applied.document);
    return {};
  }
  void must_apply(std::string_view manager, std::string_view config, bool force = false) {
    const auto done = apply(manager, config, force);
    INFO((done ? "" : done.error().message));
    REQUIRE(done.has_value());
  }

  void update(std::string_view manager, std::string_view document) {
    Value doc = named(yaml(document));
    finish(doc);
    replace(manager, std::move(doc), Value());
  }

  // Changes the live object as a patch does.
  template <class Change>
  void patch(std::string_view manager, Change change) {
    Value doc = *live_;
    change(doc);
    const Value given = doc["metadata"]["managedFields"];
    doc.member("metadata").erase("managedFields");
    finish(doc);
    replace(manager, std::move(doc), given);
  }

  const Value& live() const { return *live_; }
  std::string text(std::string_view member) const { return to_json((*live_)[member]); }
  const std::string& managed() const { return managed_; }
  Value entries() const { return managed_.empty() ? Value() : *parse_json(managed_); }
  // fieldsV1 of a manager; "" when it owns nothing.
  std::string owns(std::string_view manager) const {
    std::string out;
    const Value list = entries();
    for (const Value& e : list.items()) {
      if (e["manager"].as_string() == manager) out += to_json(e["fieldsV1"]);
    }
    return out;
  }

  std::string subresource;
  std::vector<std::string_view> ignored{"status"};

 private:
  FieldWrite by(std::string_view manager) {
    now_ = "2026-01-01T00:00:" + std::to_string(10 + ++writes_) + "Z";
    FieldWrite write;
    write.type = resource_.type;
    write.kind = resource_.kind;
    write.api_version = api_version_;
    write.manager = manager;
    write.subresource = subresource;
    write.now = now_;
    write.ignored = ignored;
    return write;
  }
  Value named(Value doc) const {
    doc.set("apiVersion", api_version_);
    doc.set("kind", resource_.kind);
    doc.member("metadata").set("name", "it");
    return doc;
  }
  void finish(Value& doc) const {
    REQUIRE(decode(*resource_.type, doc, nullptr).has_value());
    apply_defaults(resource_, doc);
  }
  void replace(std::string_view manager, Value doc, const Value& given) {
    const FieldWrite write = by(manager);
    if (auto managed = track_fields(write, live_ ? &*live_ : nullptr, managed_, given, doc)) {
      managed_ = std::move(*managed);
    }
    live_ = std::move(doc);
  }

  const Resource& resource_;
  std::string api_version_;
  std::string now_;
  int writes_ = 0;
  std::string managed_;
  std::optional<Value> live_;
};

}  // namespace

TEST_CASE("apply: omitted fields are removed unless another manager owns them") {
  Fixture f("", "v1", "ConfigMap");
  f.must_apply("a", "data: {x: '1', w: '1', z: '1'}");
  f.must_apply("b", "data: {w: '1'}");
  CHECK(f.owns("a") == R"({"f:data":{"f:w":{},"f:x":{},"f:z":{}}})");
  f.must_apply("a", "data: {x: '2'}");
  CHECK(f.text("data") == R"({"w":"1","x":"2"})");
  CHECK(f.owns("a") == R"({"f:data":{"f:x":{}}})");
  CHECK(f.owns("b") == R"({"f:data":{"f:w":{}}})");
  // A manager without fields has no entry.
  f.must_apply("b", "{}");
  CHECK(f.text("data") == R"({"x":"2"})");
  CHECK(f.owns("b").empty());
}

TEST_CASE("apply: conflicts name the managers and their fields") {
  Fixture f("apps", "v1", "Deployment");
  constexpr std::string_view kBase = R"(
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: a}]})";
  f.must_apply("ci", kBase);
  f.patch("kubectl-scale", [](Value& doc) { doc.member("spec").set("replicas", 3); });
  CHECK(f.owns("kubectl-scale") == R"({"f:spec":{"f:replicas":{}}})");

  const auto one = f.apply("ci", kBase);
  REQUIRE_FALSE(one.has_value());
  CHECK(one.error().code == Code::conflict);
  CHECK(one.error().message ==
        "Apply failed with 1 conflict: conflict with \"kubectl-scale\" using apps/v1: "
        ".spec.replicas");
  REQUIRE(one.error().details);
  REQUIRE(one.error().details->causes.size() == 1);
  CHECK(one.error().details->causes[0].reason == "FieldManagerConflict");
  CHECK(one.error().details->causes[0].message == "conflict with \"kubectl-scale\" using apps/v1");
  CHECK(one.error().details->causes[0].field == ".spec.replicas");

  constexpr std::string_view kOther = R"(
spec:
  replicas: 5
  template: {spec: {containers: [{name: web, image: b}]}})";
  const auto two = f.apply("else", kOther);
  REQUIRE_FALSE(two.has_value());
  CHECK(two.error().message ==
        "Apply failed with 2 conflicts: conflicts with \"ci\":\n"
        "- .spec.template.spec.containers[name=\"web\"].image\n"
        "conflicts with \"kubectl-scale\" using apps/v1:\n- .spec.replicas");

  f.must_apply("else", kOther, true);
  CHECK(f.live()["spec"]["replicas"].as_int() == 5);
  CHECK(f.owns("kubectl-scale").empty());
  CHECK(f.owns("ci").find("f:image") == std::string::npos);
  CHECK(f.owns("else") == R"({"f:spec":{"f:replicas":{},"f:template":{"f:spec":{"f:containers":)"
                          R"({"k:{\"name\":\"web\"}":{".":{},"f:image":{},"f:name":{}}}}}}})");
}

TEST_CASE("apply: ownership of a field can be transferred") {
  // The documentation's example: replicas go from the user to the autoscaler.
  Fixture f("apps", "v1", "Deployment");
  const std::string base =
      "spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: "
      "{containers: [{name: c, image: i}]}}";
  f.must_apply("user", base + ", replicas: 3}");
  f.must_apply("handover", "spec: {replicas: 3}");
  f.must_apply("user", base + "}");
  CHECK(f.live()["spec"]["replicas"].as_int() == 3);
  f.must_apply("autoscaler", "spec: {replicas: 7}", true);
  CHECK(f.owns("handover").empty());
  CHECK(f.live()["spec"]["replicas"].as_int() == 7);
}

TEST_CASE("apply: lists by their keys, sets and atomic lists") {
  Fixture f("", "v1", "Service");
  f.must_apply("a", R"(
metadata: {finalizers: [x/a, x/b]}
spec:
  ports: [{port: 80, name: web}, {port: 443, name: tls}]
  externalIPs: [1.1.1.1])");
  CHECK(f.owns("a") ==
        R"({"f:metadata":{"f:finalizers":{"v:\"x/a\"":{},"v:\"x/b\"":{}}},"f:spec":)"
        R"({"f:externalIPs":{},"f:ports":{"k:{\"port\":80,\"protocol\":\"TCP\"}":)"
        R"({".":{},"f:name":{},"f:port":{}},"k:{\"port\":443,\"protocol\":\"TCP\"}":)"
        R"({".":{},"f:name":{},"f:port":{}}}}})");
  // A second manager adds an item, and sets a field in an item of the first.
  f.must_apply("b", R"(
metadata: {finalizers: [x/b, x/c]}
spec: {ports: [{port: 80, nodePort: 30080}, {port: 53, protocol: UDP, name: dns}]})");
  CHECK(to_json(f.live()["metadata"]["finalizers"]) == R"(["x/a","x/b","x/c"])");
  CHECK(to_json(f.live()["spec"]["ports"]) ==
        R"([{"name":"web","protocol":"TCP","port":80,"targetPort":80,"nodePort":30080},)"
        R"({"name":"tls","protocol":"TCP","port":443,"targetPort":443},)"
        R"({"name":"dns","protocol":"UDP","port":53,"targetPort":53}])");
  // A shared item remains when one manager releases it, with the other manager's fields.
  f.must_apply("a", "spec: {externalIPs: [2.2.2.2]}");
  CHECK(to_json(f.live()["metadata"]["finalizers"]) == R"(["x/b","x/c"])");
  CHECK(to_json(f.live()["spec"]["externalIPs"]) == R"(["2.2.2.2"])");
  CHECK(f.live()["spec"]["ports"].size() == 2);
  CHECK(f.live()["spec"]["ports"].items()[0]["nodePort"].as_int() == 30080);
  CHECK_FALSE(f.live()["spec"]["ports"].items()[0].has("name"));
  // An atomic list belongs to one manager whole.
  CHECK_FALSE(f.apply("b", "spec: {externalIPs: [2.2.2.2, 3.3.3.3]}").has_value());
}

TEST_CASE("apply: list order follows the configuration and keeps other managers' items") {
  const struct {
    std::string_view live;
    std::string_view config;
    std::string_view merged;
  } rows[] = {
      {"a b c", "", "a b c"},        {"", "b a", "b a"},
      {"a b c", "c a", "b c a"},     {"a b c", "b d", "a b c d"},
      {"a b c", "d b", "a d b c"},   {"a b", "c d", "a b c d"},
      {"a b c d", "d b", "a c d b"}, {"v a w b x", "b a", "v w b x a"},
  };
  const auto containers = [](std::string_view names) {
    std::string out = "spec: {containers: [";
    for (const char c : names)
      out += c == ' ' ? std::string(", ") : std::string("{name: ") + c + '}';
    return out + "]}";
  };
  for (const auto& row : rows) {
    INFO(row.live << " with " << row.config);
    Fixture f("", "v1", "Pod");
    f.update("u", containers(row.live));
    f.must_apply("a", containers(row.config));
    std::string merged;
    for (const Value& c : f.live()["spec"]["containers"].items()) {
      merged += (merged.empty() ? "" : " ") + c["name"].as_string();
    }
    CHECK(merged == row.merged);
  }
}

TEST_CASE("apply: schema violations use upstream's messages") {
  const struct {
    std::string_view config;
    std::string_view problem;
  } rows[] = {
      {"spec: {replica: 1}", ".spec.replica: field not declared in schema"},
      {"spec: {replicas: one}", ".spec.replicas: expected numeric (int or float), got string"},
      {"spec: {template: {spec: {containers: [{name: a, env: [{name: X, value: 1}]}]}}}",
       ".spec.template.spec.containers[name=\"a\"].env[name=\"X\"].value: expected string, got "
       "&value.valueUnstructured{Value:1}"},
      {"spec: {template: {spec: {containers: [{name: a}, {name: a}]}}}",
       ".spec.template.spec.containers: duplicate entries for key [name=\"a\"]"},
      {"metadata: {labels: [a, b]}", ".metadata.labels: expected map, got &{[a b]}"},
      {"spec: {paused: 'yes', template: []}",
       "errors:\n  .spec.paused: expected boolean, got &{yes}\n  .spec.template: expected map, got "
       "&{[]}"},
  };
  for (const auto& row : rows) {
    INFO(row.config);
    Fixture f("apps", "v1", "Deployment");
    const auto done = f.apply("a", row.config);
    REQUIRE_FALSE(done.has_value());
    CHECK(done.error().message ==
          "failed to create typed patch object (/it; apps/v1, Kind=Deployment): " +
              std::string(row.problem));
  }
  Fixture f("", "v1", "ConfigMap");
  const auto managed = f.apply("a", "metadata: {managedFields: [{}]}");
  REQUIRE_FALSE(managed.has_value());
  CHECK(managed.error().message == "metadata.managedFields must be nil");
}

TEST_CASE("a create owns all sent and defaulted fields") {
  Fixture f("apps", "v1", "Deployment");
  f.update("kubectl-create", R"(
metadata: {labels: {app: web}}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web:1, ports: [{containerPort: 80}]}]}
status: {replicas: 7})");
  // As kubectl shows it for upstream, field by field.
  CHECK(
      f.owns("kubectl-create") ==
      R"({"f:metadata":{"f:labels":{".":{},"f:app":{}}},"f:spec":{"f:progressDeadlineSeconds":{},)"
      R"("f:replicas":{},"f:revisionHistoryLimit":{},"f:selector":{},"f:strategy":)"
      R"({"f:rollingUpdate":{".":{},"f:maxSurge":{},"f:maxUnavailable":{}},"f:type":{}},)"
      R"("f:template":{"f:metadata":{"f:labels":{".":{},"f:app":{}}},"f:spec":{"f:containers":)"
      R"({"k:{\"name\":\"web\"}":{".":{},"f:image":{},"f:imagePullPolicy":{},"f:name":{},)"
      R"("f:ports":{".":{},"k:{\"containerPort\":80,\"protocol\":\"TCP\"}":{".":{},)"
      R"("f:containerPort":{},"f:protocol":{}}},"f:resources":{},"f:terminationMessagePath":{},)"
      R"("f:terminationMessagePolicy":{}}},"f:dnsPolicy":{},"f:restartPolicy":{},)"
      R"("f:schedulerName":{},"f:securityContext":{},"f:terminationGracePeriodSeconds":{}}}}})");
  const Value entry = f.entries().items()[0];
  CHECK(entry["operation"].as_string() == "Update");
  CHECK(entry["apiVersion"].as_string() == "apps/v1");
  CHECK(entry["fieldsType"].as_string() == "FieldsV1");
  CHECK(entry["time"].as_string() == "2026-01-01T00:00:11Z");
}

TEST_CASE("managed fields follow updates, patches and subresources") {
  Fixture f("", "v1", "Pod");
  f.update("creator", "spec: {containers: [{name: a, image: x}]}");
  f.subresource = "status";
  f.ignored = {"spec"};
  f.patch("kubelet", [](Value& doc) {
    doc.set("status", yaml("{phase: Running, conditions: [{type: Ready, status: 'True'}]}"));
  });
  CHECK(f.entries().size() == 2);
  CHECK(f.entries().items()[1]["subresource"].as_string() == "status");
  CHECK(
      f.owns("kubelet") ==
      R"({"f:status":{"f:conditions":{".":{},"k:{\"type\":\"Ready\"}":{".":{},)"
      R"("f:lastProbeTime":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}}},"f:phase":{}}})");
  const std::string before = f.managed();
  f.patch("kubelet", [](Value&) {});
  CHECK(f.managed() == before);
  f.subresource = "";
  f.ignored = {"status"};
  f.patch("other", [](Value& doc) {
    doc.member("spec").member("containers").mutable_items()[0].set("image", "y");
  });
  CHECK(f.owns("creator").find("f:image\"") == std::string::npos);
  CHECK(f.owns("other") == R"({"f:spec":{"f:containers":{"k:{\"name\":\"a\"}":{"f:image":{}}}}})");
}

TEST_CASE("managed fields can be edited and emptied, but not by a subresource") {
  Fixture f("", "v1", "ConfigMap");
  f.update("a", "data: {x: '1'}");
  f.patch("b", [](Value& doc) {
    Value list = *parse_json(
        R"([{"manager":"renamed","operation":"Update","apiVersion":"v1","fieldsType":"FieldsV1",)"
        R"("fieldsV1":{"f:data":{".":{},"f:x":{}}}}])");
    doc.member("metadata").set("managedFields", std::move(list));
  });
  CHECK(f.owns("a").empty());
  CHECK(f.owns("renamed") == R"({"f:data":{".":{},"f:x":{}}})");
  f.patch("b", [](Value& doc) {
    doc.member("metadata").set("managedFields", Value::array({Value::object()}));
  });
  CHECK(f.entries().is_null());
  // Ownership is not tracked until the first apply, which gives the existing fields an owner.
  f.patch("b", [](Value& doc) { doc.member("data").set("x", "2"); });
  CHECK(f.entries().is_null());
  f.must_apply("c", "data: {w: '1'}");
  CHECK(f.owns("before-first-apply") == R"({"f:data":{".":{},"f:x":{}}})");
  f.subresource = "status";
  f.patch("d", [](Value& doc) { doc.member("metadata").set("managedFields", Value::array()); });
  CHECK(f.entries().size() == 2);
}

TEST_CASE("managed fields: old update entries are merged") {
  Fixture f("", "v1", "ConfigMap");
  f.update("m10", "data: {k10: x}");
  for (int i = 11; i < 25; ++i) {
    const std::string n = std::to_string(i);
    f.patch("m" + n, [&](Value& doc) { doc.member("data").set("k" + n, "x"); });
  }
  CHECK(f.entries().size() == 10);
  CHECK(f.entries().items()[0]["manager"].as_string() == "ancient-changes");
  CHECK(f.owns("ancient-changes") ==
        R"({"f:data":{".":{},"f:k10":{},"f:k11":{},"f:k12":{},"f:k13":{},"f:k14":{},"f:k15":{}}})");
}

TEST_CASE("apply takes over fields from client-side apply") {
  Fixture f("", "v1", "ConfigMap");
  constexpr std::string_view kAnnotated = R"(
metadata:
  annotations:
    kubectl.kubernetes.io/last-applied-configuration: >-
      {"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"it"},"data":{"x":"1","w":"1"}}
data: {x: '1', w: '1', z: '1'})";
  f.update("kubectl-client-side-apply", kAnnotated);
  CHECK_FALSE(f.apply("else", "data: {x: '2'}").has_value());
  const auto foreign = f.apply("kubectl", "data: {x: '2', z: '2'}");
  REQUIRE_FALSE(foreign.has_value());
  CHECK(foreign.error().details->causes.size() == 1);
  f.must_apply("kubectl", "data: {x: '2'}");
  CHECK(f.text("data") == R"({"w":"1","x":"2","z":"1"})");
  // The annotation is kept up to date for a later client-side apply.
  CHECK(f.live()["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"]
            .as_string() ==
        "{\"apiVersion\":\"v1\",\"data\":{\"x\":\"2\"},\"kind\":\"ConfigMap\",\"metadata\":"
        "{\"name\":\"it\"}}\n");
}

TEST_CASE("a no-op apply does not modify the object") {
  Fixture f("", "v1", "Pod");
  constexpr std::string_view kPod =
      "spec: {containers: [{name: a, image: x, resources: {limits: {cpu: 1000m}}}]}";
  f.must_apply("a", kPod);
  CHECK(f.live()["spec"]["containers"].items()[0]["resources"]["limits"]["cpu"].as_string() == "1");
  const std::string before = f.managed() + to_json(f.live());
  f.must_apply("a", kPod);
  CHECK(f.managed() + to_json(f.live()) == before);
}

TEST_CASE("custom resources are applied by their schema") {
  const Value schema = yaml(R"(
type: object
properties:
  spec:
    type: object
    properties:
      size: {type: integer}
      ports:
        type: array
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [port, protocol]
        items:
          type: object
          properties: {port: {type: integer}, protocol: {type: string, default: TCP}, name: {type: string}}
      words: {type: array, items: {type: string}}
      labels: {type: object, additionalProperties: {type: string}}
      whole: {type: object, x-kubernetes-map-type: atomic, additionalProperties: {type: string}}
      open: {type: object, x-kubernetes-preserve-unknown-fields: true})");
  static constexpr std::array kFields = {Field{.name = "apiVersion"}, Field{.name = "kind"}};
  Type type{.name = "test.Thing", .fields = kFields};
  type.schema = &schema;
  FieldWrite write;
  write.type = &type;
  write.kind = "Thing";
  write.api_version = "test/v1";
  write.manager = "a";
  const auto apply = [&](const Applied& live, std::string_view spec) {
    Value config = yaml("{apiVersion: test/v1, kind: Thing}");
    config.set("spec", yaml(spec));
    return apply_configuration(write, &live.document, live.managed_fields, config, false);
  };
  const auto one = apply({Value::object(), ""}, R"(
{size: 1, ports: [{port: 80, name: web}], words: [b], labels: {x: '1'}, whole: {x: '1'}, open: {x: {z: 1}}})");
  REQUIRE(one.has_value());
  const Value managed = *parse_json(one->managed_fields);
  CHECK(to_json(managed.items()[0]["fieldsV1"]) ==
        R"({"f:spec":{"f:labels":{"f:x":{}},"f:open":{"f:x":{".":{},"f:z":{}}},"f:ports":)"
        R"({"k:{\"port\":80,\"protocol\":\"TCP\"}":{".":{},"f:name":{},"f:port":{}}},"f:size":{},)"
        R"("f:whole":{},"f:words":{}}})");
  write.manager = "b";
  const auto two =
      apply(*one, "{ports: [{port: 53, protocol: UDP}], open: {w: 2}, labels: {w: '2'}}");
  REQUIRE(two.has_value());
  CHECK(two->document["spec"]["ports"].size() == 2);
  CHECK(to_json(two->document["spec"]["open"]) == R"({"x":{"z":1},"w":2})");
  CHECK_FALSE(apply(*two, "{whole: {w: '2'}}").has_value());
  const auto wrong = apply(*two, "{sizes: 1}");
  REQUIRE_FALSE(wrong.has_value());
  CHECK(wrong.error().message.ends_with(".spec.sizes: field not declared in schema"));
}

}  // namespace apply_test
