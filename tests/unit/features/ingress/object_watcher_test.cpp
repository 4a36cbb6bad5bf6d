#include "node/object_watcher.hpp"

#include <catch2/catch_test_macros.hpp>

#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace object_watcher_test {

using namespace skiff;
using client::resources::kSecrets;

TEST_CASE("the number of watches does not grow with the Secrets that Ingresses name") {
  test::Loop loop;
  test::FakeClient server(loop.env);
  client::EventRecorder events(loop.env, server, "ingress-proxy");
  ingress::ObjectWatcher watcher(loop.env, server, events, kSecrets, [] {});
  test::Tasks tasks(loop);
  events.start(tasks.group);
  const auto create = [&](const api::NamespacedName& key) {
    const api::Value secret = *api::parse_yaml("metadata: {name: " + key.name + "}");
    REQUIRE(server.create_now(kSecrets.in(key.ns), secret).has_value());
  };
  std::set<api::NamespacedName> wanted;
  const auto watches = [&](int names) {
    for (int i = 0; i < names; ++i) wanted.insert({"large", fmt::format("s{:04}", i)});
    watcher.track(wanted, tasks.group);
    loop.run(1s);
    return server.open_watches();
  };
  const api::NamespacedName early{"large", "s3998"}, late{"large", "s3999"}, other{"small", "s"};
  create(early);
  const std::size_t before = watches(1000);
  wanted.insert(other);
  CHECK(watches(4000) == before);

  // Those without a watch are read at once and then periodically. Another namespace has its watch.
  CHECK(watcher.get(early, nullptr) != nullptr);
  create(late);
  create(other);
  loop.run(1s);
  CHECK(watcher.get(other, nullptr) != nullptr);
  loop.run(1min);
  CHECK(watcher.get(late, nullptr) != nullptr);

  const auto recorded = server.all(client::resources::kEvents);
  REQUIRE(recorded.size() == 1);
  CHECK((*recorded[0])["reason"].as_string() == "TooManyWatches");
  CHECK((*recorded[0])["involvedObject"]["name"].as_string() == early.name);

  watcher.track({late}, tasks.group);
  loop.run(1s);
  CHECK(server.open_watches() == 1);
}

}  // namespace object_watcher_test
