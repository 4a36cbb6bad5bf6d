#include <catch2/catch_test_macros.hpp>

#include "common/object_cache.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace skiff::kubelet::object_cache_test {

TEST_CASE("an object that the node may not read fails its pod's setup, and is dropped with it") {
  test::Loop loop;
  test::FakeClient server(loop.env);
  server.list_errors["configmaps"] = {Code::forbidden, "denied"};
  ObjectCache cache(loop.env, server);
  test::Tasks tasks(loop);
  const auto set_up = [](ObjectCache* objects) -> Task<void> {
    const client::Ref map = client::resources::kConfigMaps.at("a", "map");
    objects->use("pod", map);
    const Result<api::ObjectPtr> object = co_await objects->get(map);
    CHECK(object.error().code == Code::timeout);
    objects->release("pod");
  };
  tasks.group.spawn("pod", set_up(&cache));
  loop.run(11s);
  CHECK(tasks.group.size() == 0);
  const std::size_t lists = server.lists;
  loop.run(1h);
  CHECK(server.lists == lists);
}

}  // namespace skiff::kubelet::object_cache_test
