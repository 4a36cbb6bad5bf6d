#include "offline_store.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "support/fixture.hpp"

namespace skiff::agent::offline_store_test {

TEST_CASE("a namespace that fills the offline cache does not keep others out") {
  test::Loop loop;
  const test::Directory directory;
  const auto root_key = pki::EncryptionKeys::generate(*loop.env.random);
  OfflineStore store(loop.env, directory.path, {root_key, ""}, CachedPods::autonomous, 4);
  test::Tasks tasks(loop);
  tasks.group.spawn("write", store.run());
  const auto add = [&](const std::string& ns, const std::string& name) {
    const client::Ref ref = client::resources::kSecrets.at(ns, name);
    store.changed(store.find_or_add(ns + "/" + name, CachedResponse::Verb::get, ref));
    loop.run(1s);
  };
  const auto keys = [](const OfflineStore& of) {
    std::vector<std::string> out;
    for (const auto& [key, response] : of.all()) out.push_back(key);
    return out;
  };
  for (const char* name : {"1", "2", "3", "4", "5"}) add("large", name);
  CHECK(keys(store) == std::vector<std::string>{"large/1", "large/2", "large/3", "large/4"});
  add("small", "1");
  store.changed(store.find_or_add("pods", CachedResponse::Verb::list, client::resources::kPods));
  add("large", "6");
  const std::vector<std::string> kept{"large/2", "large/3", "large/4", "pods", "small/1"};
  CHECK(keys(store) == kept);

  // The displaced response is gone from the disk too.
  OfflineStore restarted(loop.env, directory.path, {root_key, ""}, CachedPods::autonomous, 100);
  restarted.load();
  CHECK(keys(restarted) == kept);
}

TEST_CASE("the offline cache does not use a newer format, nor call it damaged") {
  test::Loop loop;
  const test::Directory directory;
  const auto root_key = pki::EncryptionKeys::generate(*loop.env.random);
  const std::string path = std::string(directory.path) + "/" + pki::sha256_hex("pods");
  for (const std::string version : {"", R"("formatVersion":1,)", R"("formatVersion":2,)"}) {
    CAPTURE(version);
    const std::string json = "{" + version + R"("key":"pods","autonomous":true})";
    REQUIRE(files::write_private(path, root_key.encrypt(*loop.env.random, "offline cache", json)));
    OfflineStore store(loop.env, directory.path, {root_key, ""}, CachedPods::autonomous);
    store.on_damage([](const std::string&, const std::string& report) { FAIL(report); });
    store.load();
    CHECK((store.find("pods") == nullptr) == version.ends_with("2,"));
  }
}

TEST_CASE("the offline cache rewrites a damaged file from memory") {
  test::Loop loop;
  const test::Directory directory;
  const auto root_key = pki::EncryptionKeys::generate(*loop.env.random);
  OfflineStore store(loop.env, directory.path, {root_key, ""}, CachedPods::autonomous);
  int reports = 0;
  store.on_damage([&](const std::string&, const std::string&) { ++reports; });
  test::Tasks tasks(loop);
  tasks.group.spawn("write", store.run());
  store.changed(store.find_or_add("pods", CachedResponse::Verb::list, client::resources::kPods));
  const auto scrub = [&]() -> Task<void> { (void)co_await store.scrub(); };
  const std::string path = std::string(directory.path) + "/" + pki::sha256_hex("pods");
  for (const bool damaged : {false, true}) {
    if (damaged) REQUIRE(files::write_private(path, ""));
    tasks.group.spawn("scrub", scrub());
    loop.run(1s);
    CHECK(reports == (damaged ? 1 : 0));
  }
  OfflineStore restarted(loop.env, directory.path, {root_key, ""}, CachedPods::autonomous);
  restarted.load();
  CHECK(restarted.find("pods"));
}

}  // namespace skiff::agent::offline_store_test
