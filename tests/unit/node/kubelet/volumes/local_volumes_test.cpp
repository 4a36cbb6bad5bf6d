#include "volumes/local_volumes.hpp"

#include <catch2/catch_test_macros.hpp>
#include <filesystem>

#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace local_volumes_test {

using namespace skiff;
using namespace skiff::kubelet;

namespace {

struct NodeWithLocalVolume {
  NodeWithLocalVolume() {
    options.node_name = "n1";
    options.storage_dir = std::filesystem::temp_directory_path() / "skiff-storage-XXXXXX";
    REQUIRE(::mkdtemp(options.storage_dir.data()) != nullptr);
    options.deleted_volume_retention = std::chrono::hours(24 * 365 * 100);
    const std::string text =
        "{metadata: {name: pvc-1, labels: {skiff.io/node: n1}, finalizers: [skiff.io/local-path]}, "
        "spec: {claimRef: {namespace: app}, local: {path: " +
        path("pvc-1") + "}}}";
    REQUIRE(server.create_now(ref, api::parse_yaml(text).value()).has_value());
    std::filesystem::create_directory(path("pvc-1"));
    volumes.emplace(loop.env, server, options);
  }
  ~NodeWithLocalVolume() { std::filesystem::remove_all(options.storage_dir); }

  std::string path(const std::string& name) const { return options.storage_dir + "/" + name; }
  std::string state() const {
    return server.find(ref)->annotations()["skiff.io/directory"].as_string();
  }
  Task<void> purge(std::optional<bool>* out) {
    *out = co_await volumes->purge_oldest(options.storage_dir);
  }
  bool purge_oldest() {
    std::optional<bool> purged;
    tasks.group.spawn("purge", purge(&purged));
    loop.run(5s);
    return purged.value();
  }

  const client::Ref ref = client::resources::kPersistentVolumes.at("", "pvc-1");
  skiff::test::Loop loop;
  skiff::test::FakeClient server{loop.env};
  Options options;
  std::optional<LocalVolumes> volumes;
  skiff::test::Tasks tasks{loop};
};

}  // namespace

TEST_CASE("the periodic check notices a local volume's directory go and return") {
  NodeWithLocalVolume node;
  node.volumes->start(node.tasks.group);
  node.loop.run(5min);
  CHECK(node.state().empty());
  std::filesystem::remove(node.path("pvc-1"));
  node.loop.run(31s);
  CHECK(node.state() == "missing");
  std::filesystem::create_directory(node.path("pvc-1"));
  node.loop.run(31s);
  CHECK(node.state().empty());
}

TEST_CASE("retained data is purged only once no PersistentVolume is known to name it") {
  NodeWithLocalVolume node;
  std::filesystem::create_directories(node.path(".released/app_pvc-1"));
  std::filesystem::create_directories(node.path(".released/app_pvc-2"));
  CHECK_FALSE(node.purge_oldest());
  node.volumes->start(node.tasks.group);
  CHECK(node.purge_oldest());
  CHECK_FALSE(node.purge_oldest());
  CHECK(std::filesystem::exists(node.path(".released/app_pvc-1")));
  CHECK_FALSE(std::filesystem::exists(node.path(".released/app_pvc-2")));
}

TEST_CASE("retained data is not purged for a PersistentVolume that the cache lacks") {
  NodeWithLocalVolume node;
  const api::Value volume = node.server.find(node.ref)->root();
  node.server.patch_now(node.ref, api::parse_yaml("metadata: {finalizers: null}").value()).value();
  node.server.remove_now(node.ref).value();
  node.volumes->start(node.tasks.group);
  node.loop.run(1s);

  node.server.watches_are_silent = true;
  node.server.create_now(node.ref, volume).value();
  std::filesystem::create_directories(node.path(".released/app_pvc-1"));
  CHECK_FALSE(node.purge_oldest());
}

}  // namespace local_volumes_test
