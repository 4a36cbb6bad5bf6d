// The manifests directory against a whole API in memory.
#include <catch2/catch_test_macros.hpp>
#include <fstream>

#include "server/manifests.hpp"
#include "skiff/controllers/controllers.hpp"
#include "unit/apiserver/cluster.hpp"
#include "unit/app/fixture.hpp"

namespace skiff::app {
namespace {

namespace fs = std::filesystem;
using client::resources::kConfigMaps;

std::string map(const std::string& name, const std::string& value, const std::string& ns = "") {
  return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name +
         (ns.empty() ? "" : ", namespace: " + ns) + "}\ndata: {a: \"" + value + "\"}\n---\n";
}

class Bench {
 public:
  Bench() : informers(cluster.env(), cluster.client()) {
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
  ~Bench() {
    group.cancel();
    cluster.run(group.join());
  }
  Bench(const Bench&) = delete;
  Bench& operator=(const Bench&) = delete;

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

TEST_CASE("manifests are applied, updated and pruned") {
  Bench b;
  b.write("My_App.yaml", map("one", "1") + map("two", "2", "kube-system"));
  REQUIRE(b.sync_files());
  CHECK(b.value("one") == "1");
  CHECK(b.value("two", "kube-system") == "2");
  const api::Value addon = b.addon("my-app");
  CHECK(addon["status"]["conditions"][std::size_t{0}]["status"].as_string() == "True");
  CHECK(addon["status"]["objects"].size() == 2);

  b.write("My_App.yaml", map("one", "changed"));
  REQUIRE(b.sync_files());
  CHECK(b.value("one") == "changed");
  CHECK(b.value("two", "kube-system") == "-");

  b.remove("My_App.yaml");
  REQUIRE(b.sync_files());
  CHECK(b.value("one") == "-");
  CHECK(b.addon("my-app").is_null());
}

TEST_CASE("an object that moves to another file stays the same object") {
  Bench b;
  b.write("a.yaml", map("kept", "1"));
  REQUIRE(b.sync_files());
  const auto before = b.cluster.run(b.cluster.client().get(kConfigMaps.at("default", "kept")));
  b.remove("a.yaml");
  b.write("b.yaml", map("kept", "2"));
  REQUIRE(b.sync_files());
  const auto after = b.cluster.run(b.cluster.client().get(kConfigMaps.at("default", "kept")));
  REQUIRE(after.has_value());
  CHECK((*before)->uid() == (*after)->uid());
  CHECK(b.value("kept") == "2");
}

TEST_CASE("an invalid manifest prunes nothing and reports the error") {
  Bench b;
  b.write("a.yaml", map("one", "1") + map("two", "1"));
  REQUIRE(b.sync_files());
  b.write("a.yaml", map("one", "2") + "apiVersion: v1\nkind: [");
  REQUIRE(b.sync_files());  // trying again would not help
  CHECK(b.value("one") == "1");
  CHECK(b.value("two") == "1");
  const api::Value condition = b.addon("a")["status"]["conditions"][std::size_t{0}];
  CHECK(condition["reason"].as_string() == "ParseManifestFailed");
  CHECK(b.addon("a")["status"]["objects"].size() == 2);
}

TEST_CASE("files removed during downtime are pruned, but not if the directory is missing") {
  Bench b;
  b.write("a.yaml", map("a", "1"));
  b.write("b.yaml", map("b", "1"));
  REQUIRE(b.sync_files());
  b.remove("a.yaml");
  b.restart();
  REQUIRE(b.sync_files());
  CHECK(b.value("a") == "-");
  fs::remove_all(b.directory.path + "/m");
  b.restart();
  REQUIRE(b.sync_files());
  CHECK(b.value("b") == "1");
  // A restored cluster on a new machine: an empty directory and no record.
  fs::create_directories(b.directory.path + "/m");
  fs::remove(b.directory.path + "/record.json");
  b.restart();
  REQUIRE(b.sync_files());
  CHECK(b.value("b") == "1");
}

TEST_CASE("CRDs and namespaces are applied first, and skipped files are ignored") {
  Bench b;
  b.write("z.yaml", map("inside", "1", "shop") +
                        "apiVersion: v1\nkind: Namespace\n"
                        "metadata: {name: shop}\n");
  REQUIRE(b.sync_files());
  CHECK(b.value("inside", "shop") == "1");
  b.write("z.yaml.skip", "");
  b.write("z.yaml", map("other", "1"));
  REQUIRE(b.sync_files());
  CHECK(b.value("inside", "shop") == "1");
  CHECK(b.value("other") == "-");
}

TEST_CASE("an object recreated by a user is not pruned") {
  Bench b;
  b.write("a.yaml", map("one", "1"));
  REQUIRE(b.sync_files());
  const client::Ref at = kConfigMaps.at("default", "one");
  REQUIRE(b.cluster.run(b.cluster.client().remove(at, {})).has_value());
  api::Value mine = *api::parse_yaml("metadata: {name: one}\ndata: {a: mine}");
  REQUIRE(
      b.cluster.run(b.cluster.client().create(kConfigMaps.in("default"), mine, {})).has_value());
  b.remove("a.yaml");
  REQUIRE(b.sync_files());
  CHECK(b.value("one") == "mine");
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
}  // namespace skiff::app
