// The manifests directory against a whole API in memory.
#include <catch2/catch_test_macros.hpp>
#include <fstream>

#include "manifests.hpp"
#include "skiff/controlplane/controllers/controllers.hpp"
#include "support/fixture.hpp"
#include "unit/controlplane/apiserver/cluster.hpp"

namespace skiff::manifests::manifests_test {
namespace {

namespace fs = std::filesystem;
using client::resources::kConfigMaps;

std::string config_map(const std::string& name, const std::string& value,
                       const std::string& ns = "") {
  return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name +
         (ns.empty() ? "" : ", namespace: " + ns) + "}\ndata: {a: \"" + value + "\"}\n---\n";
}

// An object that asks to be pruned. `rest` has its fields other than metadata.
std::string prunable(const std::string& kind, const std::string& name, const std::string& rest = "",
                     const std::string& version = "v1") {
  return "apiVersion: " + version + "\nkind: " + kind + "\nmetadata: {name: " + name +
         ", annotations: {skiff.io/prune: 'true'}}\n" + rest + "\n---\n";
}
std::string prunable_map(const std::string& name) {
  return prunable("ConfigMap", name, "data: {a: '1'}");
}
constexpr const char* kClaimSpec =
    "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}";

class Fixture {
 public:
  Fixture() : informers(cluster.env(), cluster.client()) {
    controllers::Options options;
    for (const std::string_view name : controllers::Controllers::names()) {
      if (name != "customresourcedefinition") options.disabled.emplace(name);
    }
    const auto client_of = [this](const std::string&) -> client::Client& {
      return cluster.client();
    };
    controllers = std::make_unique<controllers::Controllers>(cluster.env(), client_of, informers,
                                                             std::move(options));
    controllers->start(group);
    informers.start(group);
    fs::create_directories(directory.path + "/m");
    restart();
  }
  ~Fixture() {
    group.cancel();
    cluster.run(group.join());
  }
  Fixture(const Fixture&) = delete;
  Fixture& operator=(const Fixture&) = delete;

  // A new process over the same directory and store.
  void restart() {
    ManifestController::Options options;
    options.directories = {directory.path + "/m"};
    options.record = directory.path + "/record.json";
    manifests = std::make_unique<ManifestController>(cluster.env(), cluster.registry(), options);
  }
  void write(const std::string& name, const std::string& text) const {
    std::ofstream(directory.path + "/m/" + name) << text;
  }
  void remove(const std::string& name) const { fs::remove(directory.path + "/m/" + name); }
  // Until everything is settled, or for a minute.
  bool sync_files() {
    for (int i = 0; i < 60; ++i) {
      if (cluster.run(manifests->sync_files(read_manifests({directory.path + "/m"})))) return true;
      cluster.advance(1s);
    }
    return false;
  }
  // Long enough for anything to be pruned that ever would be.
  void sync_for_long() {
    for (int i = 0; i < 3; ++i) {
      REQUIRE(sync_files());
      cluster.advance(1min);
    }
  }
  bool is_live(const client::Ref& ref) {
    const auto found = cluster.run(cluster.client().get(ref));
    return found && !(*found)->deleting();
  }
  std::string condition(const std::string& name, const char* field) {
    return addon(name)["status"]["conditions"][std::size_t{0}][field].as_string();
  }
  std::string value(const std::string& name, const std::string& ns = "default") {
    const auto found = cluster.run(cluster.client().get(kConfigMaps.at(ns, name)));
    return found ? (**found)["data"]["a"].as_string() : "-";
  }
  api::Value addon(const std::string& name) {
    const client::Ref at{"k3s.cattle.io", "v1", "addons", "kube-system", name, ""};
    const auto found = cluster.run(cluster.client().get(at));
    return found ? (*found)->root() : api::Value();
  }

  test::Directory directory;
  test::Cluster cluster;
  client::InformerFactory informers;
  std::unique_ptr<controllers::Controllers> controllers;
  TaskGroup group{cluster.env().executor};
  std::unique_ptr<ManifestController> manifests;
};

TEST_CASE("manifests are applied and updated, and delete nothing unasked") {
  Fixture b;
  b.write("My_App.yaml", config_map("one", "1") + config_map("two", "2", "kube-system"));
  REQUIRE(b.sync_files());
  CHECK(b.value("one") == "1");
  CHECK(b.value("two", "kube-system") == "2");
  const api::Value addon = b.addon("my-app");
  CHECK(addon["status"]["conditions"][std::size_t{0}]["status"].as_string() == "True");
  CHECK(addon["status"]["objects"].size() == 2);

  b.write("My_App.yaml", config_map("one", "changed"));
  b.sync_for_long();
  CHECK(b.value("one") == "changed");
  CHECK(b.value("two", "kube-system") == "2");
  CHECK(b.condition("my-app", "message").ends_with("not deleted: ConfigMap kube-system/two"));

  b.remove("My_App.yaml");
  b.sync_for_long();
  CHECK(b.value("one") == "changed");
  CHECK(b.condition("my-app", "reason") == "ManifestMissing");
  for (const auto& at : {kConfigMaps.at("default", "one"), kConfigMaps.at("kube-system", "two")}) {
    REQUIRE(b.cluster.run(b.cluster.client().remove(at, {})).has_value());
  }
  REQUIRE(b.sync_files());
  CHECK(b.addon("my-app").is_null());
}

TEST_CASE("a manifest's object is pruned on request, once all files are valid and unchanged") {
  Fixture b;
  b.write("a.yaml", config_map("stays", "1") + prunable_map("goes"));
  REQUIRE(b.sync_files());
  b.write("a.yaml", config_map("stays", "1"));
  REQUIRE(b.sync_files());
  b.cluster.advance(20s);
  REQUIRE(b.sync_files());
  CHECK(b.value("goes") == "1");
  b.write("b.yaml", "kind: [");
  b.sync_for_long();
  CHECK(b.value("goes") == "1");
  b.remove("b.yaml");
  b.restart();
  b.sync_for_long();
  CHECK(b.value("goes") == "-");
  CHECK(b.condition("a", "message").empty());
}

TEST_CASE("a manifest that is missing, empty, invalid or being written prunes nothing") {
  Fixture b;
  const std::string complete = prunable_map("one") + prunable_map("two");
  const auto check_intact = [&] {
    b.sync_for_long();
    b.restart();
    b.sync_for_long();
    CHECK(b.value("one") + b.value("two") == "11");
    CHECK(b.condition("a", "status") == "False");
    b.write("a.yaml", complete);
    REQUIRE(b.sync_files());
    CHECK(b.condition("a", "status") == "True");
  };
  b.write("a.yaml", complete);
  REQUIRE(b.sync_files());
  for (const std::string& text :
       {std::string(), std::string("# to do\n---\n"), std::string(99, '\0'),
        std::string("{apiVersion: v1, kind: List, items: []}")}) {
    b.write("a.yaml", text);
    check_intact();
  }
  b.remove("a.yaml");
  check_intact();
  std::ofstream writer(b.directory.path + "/m/a.yaml");
  writer << prunable("ConfigMap", "one") << std::flush;
  b.sync_for_long();
  CHECK(b.value("one") + b.value("two") == "11");
}

TEST_CASE("manifests with the same name do not prune each other") {
  Fixture b;
  b.write("app.a.yaml", prunable_map("a"));
  b.write("app.b.yaml", prunable_map("b"));
  b.sync_for_long();
  b.remove("app.a.yaml");
  b.sync_for_long();
  CHECK(b.value("a") + b.value("b") == "11");
}

TEST_CASE("manifests never prune what holds data or owns it") {
  using namespace client::resources;
  Fixture b;
  const std::string definition =
      "spec: {group: x.example, scope: Namespaced, names: {plural: dbs, kind: Db}, versions: "
      "[{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}";
  b.write("a.yaml", config_map("stays", "1") + prunable_map("goes") + prunable_map("owner") +
                        prunable("Namespace", "shop") +
                        prunable("PersistentVolumeClaim", "data", kClaimSpec) +
                        prunable("PersistentVolume", "disk",
                                 "spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, "
                                 "hostPath: {path: /x}}") +
                        prunable("CustomResourceDefinition", "dbs.x.example", definition,
                                 "apiextensions.k8s.io/v1") +
                        prunable("Db", "db", "", "x.example/v1"));
  REQUIRE(b.sync_files());
  const auto create_owned = [&](const client::Ref& at, const std::string& text,
                                const std::string& owner) {
    const auto found = b.cluster.run(b.cluster.client().get(kConfigMaps.at("default", owner)));
    api::Value object = *api::parse_yaml(text);
    object.member("metadata")
        .member("ownerReferences")
        .push_back(api::Value::object({{"apiVersion", "v1"},
                                       {"kind", "ConfigMap"},
                                       {"name", owner},
                                       {"uid", found.value()->uid()}}));
    REQUIRE(b.cluster.run(b.cluster.client().create(at.in("default"), object, {})).has_value());
  };
  create_owned(kConfigMaps, "metadata: {name: between}", "owner");
  create_owned(kPersistentVolumeClaims, std::string("metadata: {name: owned}\n") + kClaimSpec,
               "between");
  b.write("a.yaml", config_map("stays", "1"));
  b.sync_for_long();
  CHECK(b.value("goes") == "-");
  CHECK(b.value("owner") == "1");
  CHECK(b.is_live(kNamespaces.at("", "shop")));
  CHECK(b.is_live(kPersistentVolumeClaims.at("default", "data")));
  CHECK(b.is_live(kPersistentVolumes.at("", "disk")));
  CHECK(b.is_live(kCustomResourceDefinitions.at("", "dbs.x.example")));
  CHECK(b.is_live({"x.example", "v1", "dbs", "default", "db", ""}));
}

TEST_CASE("a manifest's missing objects are created again, and edits of the others stay") {
  Fixture b;
  b.write(
      "a.yaml",
      config_map("deleted", "1") + config_map("edited", "1") +
          prunable(
              "Job", "once",
              "spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}",
              "batch/v1"));
  REQUIRE(b.sync_files());
  client::Client& client = b.cluster.client();
  const client::Ref job = client::resources::kJobs.at("default", "once");
  client::DeleteOptions options;
  options.propagation_policy = "Background";
  REQUIRE(b.cluster.run(client.remove(job, options)).has_value());
  REQUIRE(b.cluster.run(client.remove(kConfigMaps.at("default", "deleted"), {})).has_value());
  const api::Value edit = *api::parse_yaml("data: {a: mine}");
  REQUIRE(
      b.cluster
          .run(client.patch(kConfigMaps.at("default", "edited"), api::PatchType::merge, edit, {}))
          .has_value());
  REQUIRE(b.sync_files());
  CHECK(b.value("deleted") == "1");
  CHECK(b.value("edited") == "mine");
  CHECK_FALSE(b.is_live(job));
}

TEST_CASE("an object that moves to another file stays the same object") {
  Fixture b;
  b.write("a.yaml", config_map("kept", "1"));
  REQUIRE(b.sync_files());
  const auto before = b.cluster.run(b.cluster.client().get(kConfigMaps.at("default", "kept")));
  b.remove("a.yaml");
  b.write("b.yaml", config_map("kept", "2"));
  REQUIRE(b.sync_files());
  const auto after = b.cluster.run(b.cluster.client().get(kConfigMaps.at("default", "kept")));
  REQUIRE(after.has_value());
  CHECK((*before)->uid() == (*after)->uid());
  CHECK(b.value("kept") == "2");
}

TEST_CASE("an invalid manifest prunes nothing and reports the error") {
  Fixture b;
  b.write("a.yaml", config_map("one", "1") + config_map("two", "1"));
  REQUIRE(b.sync_files());
  b.write("a.yaml", config_map("one", "2") + "apiVersion: v1\nkind: [");
  REQUIRE(b.sync_files());  // trying again would not help
  CHECK(b.value("one") == "1");
  CHECK(b.value("two") == "1");
  const api::Value condition = b.addon("a")["status"]["conditions"][std::size_t{0}];
  CHECK(condition["reason"].as_string() == "ParseManifestFailed");
  CHECK(b.addon("a")["status"]["objects"].size() == 2);
}

TEST_CASE("CRDs and namespaces are applied first, and skipped files are ignored") {
  Fixture b;
  b.write("z.yaml", config_map("inside", "1", "shop") +
                        "apiVersion: v1\nkind: Namespace\n"
                        "metadata: {name: shop}\n");
  REQUIRE(b.sync_files());
  CHECK(b.value("inside", "shop") == "1");
  b.write("z.yaml.skip", "");
  b.write("z.yaml", config_map("other", "1"));
  REQUIRE(b.sync_files());
  CHECK(b.value("inside", "shop") == "1");
  CHECK(b.value("other") == "-");
}

TEST_CASE("an object recreated by a user is not pruned") {
  Fixture b;
  b.write("a.yaml", prunable_map("one"));
  REQUIRE(b.sync_files());
  const client::Ref at = kConfigMaps.at("default", "one");
  REQUIRE(b.cluster.run(b.cluster.client().remove(at, {})).has_value());
  api::Value mine = *api::parse_yaml(
      "metadata: {name: one, annotations: {skiff.io/prune: 'true'}}\ndata: {a: mine}");
  REQUIRE(
      b.cluster.run(b.cluster.client().create(kConfigMaps.in("default"), mine, {})).has_value());
  b.write("a.yaml", config_map("other", "1"));
  b.sync_for_long();
  CHECK(b.value("one") == "mine");
}

TEST_CASE("manifests are applied after the Addon CRD was deleted") {
  Fixture b;
  b.write("a.yaml", config_map("one", "1"));
  REQUIRE(b.sync_files());
  const auto crd = client::resources::kCustomResourceDefinitions.at("", "addons.k3s.cattle.io");
  REQUIRE(b.cluster.run(b.cluster.client().remove(crd, {})).has_value());
  b.cluster.advance(1min);
  b.write("a.yaml", config_map("one", "2"));
  REQUIRE(b.sync_files());
  CHECK(b.value("one") == "2");
}

TEST_CASE("a manifest may be JSON objects that follow each other") {
  const std::string object = R"({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "}"}})";
  for (const char* separator : {"", "\n", "\r\n"}) {
    const auto objects = parse_manifest(object + separator + object);
    REQUIRE(test::ok(objects));
    CHECK(objects->size() == 2);
  }
  CHECK_FALSE(parse_manifest(object + object.substr(0, object.size() - 1)).has_value());
}

TEST_CASE("manifests are read document by document") {
  const auto list = parse_manifest(
      "kind: List\napiVersion: v1\nitems:\n- {apiVersion: v1, kind: Pod, metadata: {name: p, uid: "
      "x}, status: {}}\n---\n# nothing\n---\n{apiVersion: v1, kind: Namespace, metadata: {name: "
      "shop}}");
  REQUIRE(test::ok(list));
  REQUIRE(list->size() == 2);
  CHECK((*list)[0]["kind"].as_string() == "Namespace");
  CHECK_FALSE((*list)[1]["metadata"].has("uid"));
  CHECK_FALSE((*list)[1].has("status"));
  for (const char* bad : {"kind: Pod\nmetadata: {name: a}", "apiVersion: v1\nmetadata: {name: a}",
                          "apiVersion: v1\nkind: Pod", "- a", "just text"}) {
    CAPTURE(bad);
    CHECK_FALSE(parse_manifest(bad).has_value());
  }
}

}  // namespace
}  // namespace skiff::manifests::manifests_test
