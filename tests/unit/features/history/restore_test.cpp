// Table-driven tests of the output of history and the writes of undo.
#include <catch2/catch_test_macros.hpp>

#include "diff.hpp"
#include "restore.hpp"

namespace skiff::history::restore_test {
namespace {

using api::Value;

Value parse(std::string_view yaml) { return api::parse_yaml(yaml).value(); }

const api::Resource& kind(std::string_view group, std::string_view plural) {
  const api::Resource* r = api::storage_resource(group, plural);
  REQUIRE(r != nullptr);
  return *r;
}

std::string diff(std::string_view a, std::string_view b, bool secret = false) {
  const Value before = parse(a);
  const Value after = parse(b);
  return diff_text(differences(before, after), secret);
}

TEST_CASE("differences are reported as field paths") {
  CHECK(diff("{a: 1}", "{a: 1}").empty());
  CHECK(diff("{spec: {replicas: 1}}", "{spec: {replicas: 3}}") ==
        "    spec.replicas: 1 \u2192 3\n");
  CHECK(diff("{a: 1, b: x}", "{b: x, c: [1]}") == "  - a: 1\n  + c: [1]\n");
  CHECK(diff("{m: {l: {a.b/c: x}}}", "{m: {l: {a.b/c: v}}}") ==
        "    m.l[\"a.b/c\"]: \"x\" \u2192 \"v\"\n");
  CHECK(diff("{m: {}}", "{m: {labels: {a: x, b: v}}}") ==
        "  + m.labels.a: \"x\"\n  + m.labels.b: \"v\"\n");
}

TEST_CASE("a long text is compared by lines") {
  const std::string first = std::string(200, 'x') + R"(\n)";
  const auto file = [&](std::string_view lines) {
    return fmt::format("f: \"{}{}\"", first, lines);
  };
  CHECK(diff(file(R"(a\nb\nc\nd\ne\n)"), file(R"(new\na\nB\nC\nd\n)")) ==
        "  + f, line 2: \"new\"\n"
        "    f, line 4: \"b\\nc\" \u2192 \"B\\nC\"\n"
        "  - f, line 7: \"e\"\n");
  CHECK(diff(file(R"(a\nb)"), file(R"(a\nb\n)")) == "  + f, line 4: \"\"\n");
  CHECK(diff(file(R"(a\nb)"), file(R"(a\nc)"), /*secret=*/true) ==
        "    f: (204 characters, not shown) \u2192 (204 characters, not shown)\n");
}

TEST_CASE("list elements are matched by their keys") {
  CHECK(diff("{c: [{name: a, image: x}, {name: b, image: old}]}",
             "{c: [{name: b, image: z}, {name: a, image: x}]}") ==
        "    c[name=b].image: \"old\" \u2192 \"z\"\n");
  CHECK(diff("{c: [{name: a}]}", "{c: [{name: a}, {name: b}]}") == "  + c[name=b].name: \"b\"\n");
  CHECK(diff("{c: [1, 2]}", "{c: [1, 3, 4]}") == "    c[1]: 2 \u2192 3\n  + c[2]: 4\n");
  // Two of one name: by position.
  CHECK(diff("{c: [{name: a}, {name: a}]}", "{c: [{name: a}, {name: b}]}") ==
        "    c[1].name: \"a\" \u2192 \"b\"\n");
}

TEST_CASE("a secret's data is not shown") {
  const std::string text = diff("{data: {k: aGVsbG8=}}", "{data: {k: c2VjcmV0cw==}}", true);
  CHECK(text.find("aGVs") == std::string::npos);
  CHECK(text.find("c2Vj") == std::string::npos);
  CHECK(text.find("data.k") != std::string::npos);
}

TEST_CASE("long values are shortened between characters") {
  std::string umlauts;
  for (int i = 0; i < 300; ++i) umlauts += "\u00e4";
  const std::string text = diff("{}", "{a: " + umlauts + "}");
  CHECK(text.size() < 200);
  CHECK(api::parse_json("\"" + text.substr(8, text.find("...") - 8) + "\"").has_value());
}

constexpr std::string_view kOld = R"({apiVersion: v1, kind: Service,
  metadata: {name: web, namespace: default, uid: old, resourceVersion: "5", generation: 2,
             creationTimestamp: "2026-01-01T00:00:00Z", labels: {a: x}},
  spec: {type: ClusterIP, clusterIP: 10.0.0.5, clusterIPs: [10.0.0.5], ports: [{port: 80}]},
  status: {loadBalancer: {}}})";

TEST_CASE("restoring an existing object keeps its identity") {
  const Value live = parse(R"({metadata: {name: web, namespace: default, uid: new,
    resourceVersion: "9", creationTimestamp: "2026-02-01T00:00:00Z"},
    spec: {type: ClusterIP, clusterIP: 10.0.0.9, clusterIPs: [10.0.0.9], ports: [{port: 81}]}})");
  const Value doc = document_for_update(kind("", "services"), parse(kOld), live);
  CHECK(doc["metadata"]["uid"].as_string() == "new");
  CHECK(doc["metadata"]["resourceVersion"].as_string() == "9");
  CHECK(doc["metadata"]["creationTimestamp"].as_string() == "2026-02-01T00:00:00Z");
  CHECK(doc["metadata"]["labels"]["a"].as_string() == "x");
  CHECK(doc["spec"]["clusterIP"].as_string() == "10.0.0.9");
  CHECK(doc["spec"]["ports"][std::size_t{0}]["port"].as_int() == 80);
  CHECK(doc.find("status") == nullptr);
}

TEST_CASE("a deleted object is recreated with a new identity") {
  const Value doc = document_for_create(kind("", "services"), parse(kOld));
  for (const char* name : {"uid", "resourceVersion", "generation", "creationTimestamp"}) {
    CHECK(doc["metadata"].find(name) == nullptr);
  }
  CHECK(doc["spec"]["clusterIP"].as_string() == "10.0.0.5");
  CHECK(doc.find("status") == nullptr);
  const Value pod =
      document_for_create(kind("", "pods"), parse("{metadata: {name: p}, spec: {nodeName: n}}"));
  CHECK(pod["spec"].find("nodeName") == nullptr);
}

TEST_CASE("status, identity and controller annotations are ignored in comparisons") {
  const api::Resource& r = kind("apps", "deployments");
  const Value a = parse(R"({metadata: {name: w, uid: a, resourceVersion: "1",
    annotations: {deployment.kubernetes.io/revision: "1"}}, spec: {replicas: 1}})");
  const Value b = parse(R"({metadata: {name: w, uid: a, resourceVersion: "2",
    annotations: {deployment.kubernetes.io/revision: "2"}}, spec: {replicas: 1},
    status: {replicas: 1}})");
  const Value c = parse("{metadata: {name: w}, spec: {replicas: 2}}");
  CHECK(equal_in_restorable_fields(r, a, b));
  CHECK_FALSE(equal_in_restorable_fields(r, a, c));
  const Value back = document_for_update(r, a, b);
  CHECK(back["metadata"]["annotations"]["deployment.kubernetes.io/revision"].as_string() == "2");
}

ResourceObject make_object(std::string_view group, std::string_view plural, std::string_view yaml) {
  return {&kind(group, plural), parse(yaml)};
}

TEST_CASE("a namespace is restored in dependency order") {
  std::vector<ResourceObject> earlier;
  earlier.push_back(
      make_object("apps", "deployments", "{metadata: {name: w}, spec: {replicas: 1}}"));
  earlier.push_back(make_object("", "configmaps", "{metadata: {name: c}, data: {a: x}}"));
  earlier.push_back(make_object("", "configmaps", "{metadata: {name: same}, data: {a: x}}"));
  earlier.push_back(make_object("", "configmaps", "{metadata: {name: gone}}"));
  earlier.push_back(
      make_object("", "pods", "{metadata: {name: w-1, ownerReferences: [{controller: true}]}}"));
  std::vector<ResourceObject> live;
  live.push_back(make_object("", "configmaps", "{metadata: {name: c, uid: u}, data: {a: v}}"));
  live.push_back(make_object("", "configmaps", "{metadata: {name: same, uid: v}, data: {a: x}}"));
  live.push_back(
      make_object("", "configmaps", "{metadata: {name: extra, uid: e, resourceVersion: '7'}}"));
  live.push_back(
      make_object("", "pods", "{metadata: {name: w-2, ownerReferences: [{controller: true}]}}"));
  std::string text;
  for (const RestoreStep& s : plan_restore(earlier, live)) {
    text += s.type == RestoreStep::Type::create   ? "create "
            : s.type == RestoreStep::Type::update ? "update "
                                                  : "remove ";
    const api::ObjectView live(s.document);
    const bool removes = s.type == RestoreStep::Type::remove;
    text += s.name + (removes ? live.uid() + live.resource_version() : "") + "\n";
  }
  CHECK(text == "create gone\ncreate w\nupdate c\nremove extrae7\n");
}

TEST_CASE("an undo keeps StatefulSet PVCs and does not rerun finished Jobs") {
  const char* set =
      "{metadata: {name: my-db}, spec: {volumeClaimTemplates: [{metadata: {name: data}}]}}";
  std::vector<ResourceObject> earlier;
  earlier.push_back(
      make_object("batch", "jobs",
                  "{metadata: {name: done}, status: {conditions: [{type: Complete, status: "
                  "'True'}]}}"));
  earlier.push_back(make_object("batch", "jobs", "{metadata: {name: cut-short}}"));
  std::vector<ResourceObject> live;
  live.push_back(make_object("apps", "statefulsets", set));
  live.push_back(make_object("", "persistentvolumeclaims", "{metadata: {name: data-my-db-10}}"));
  live.push_back(make_object("", "persistentvolumeclaims", "{metadata: {name: data-my-db-x1}}"));
  std::string text;
  for (const RestoreStep& s : plan_restore(earlier, live)) text += s.name + " ";
  CHECK(text == "cut-short my-db data-my-db-x1 ");
}

TEST_CASE("every missing object is either recreated or named, and dependents come first") {
  const auto owned = [](std::string_view group, std::string_view plural, const std::string& name,
                        const std::string& owner) {
    return make_object(group, plural,
                       "{metadata: {name: " + name + ", uid: " + name +
                           ", ownerReferences: [{controller: true, uid: " + owner + "}]}}");
  };
  std::vector<ResourceObject> earlier;
  earlier.push_back(make_object("apps", "daemonsets", "{metadata: {name: top, uid: top}}"));
  earlier.push_back(owned("apps", "deployments", "middle", "top"));
  earlier.push_back(owned("apps", "replicasets", "set", "middle"));
  earlier.push_back(owned("", "pods", "pod", "set"));
  earlier.push_back(owned("", "secrets", "password", "middle"));
  earlier.push_back(owned("", "configmaps", "cycle", "cycle"));
  earlier.push_back(make_object("", "endpoints", "{metadata: {name: manual, uid: manual}}"));
  std::string text;
  for (const RestoreStep& s : plan_restore(earlier, {})) text += s.name + " ";
  CHECK(text == "password cycle middle top manual ");
  text.clear();
  for (const auto& [d, omission] : find_omissions(earlier, {}).objects) {
    text += d->object["metadata"]["name"].as_string() + " ";
  }
  CHECK(text == "set pod ");
  CHECK(dependents_of("top", earlier).size() == 4);
  CHECK(dependents_of("cycle", earlier).empty());
}

}  // namespace
}  // namespace skiff::history::restore_test
