#include <catch2/catch_test_macros.hpp>

#include "support/fake_client.hpp"
#include "support/loop.hpp"

#include "skiff/api/client/cached_resource.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"

namespace resource_test {

using namespace skiff;
using api::Document;
using api::Ptr;
using api::corev1::Pod;

namespace {

Document<Pod> new_pod(const char* name) {
  Document<Pod> pod;
  pod.edit().metadata().set_namespace("a").set_name(name).labels().set("app", "web");
  pod.edit().spec().set_hostname("h1");
  return pod;
}

template <class T>
T complete(test::Loop& loop, Task<T> task) {
  std::optional<T> value;
  auto keep = [&]() -> Task<void> { value.emplace(co_await std::move(task)); };
  test::Tasks tasks(loop);
  tasks.group.spawn("request", keep());
  loop.run(1s);
  return std::move(value).value();
}

}  // namespace

TEST_CASE("a typed resource reads and writes objects of its kind") {
  test::Loop loop;
  test::FakeClient api(loop.env);
  const client::Resource<Pod> pods(api);
  const Ptr<Pod> created = complete(loop, pods.create(new_pod("web"))).value();
  CHECK(created->kind() == "Pod");
  CHECK(created->spec().hostname() == "h1");
  for (const auto [key, value] : created->labels()) CHECK(std::string(key) + value == "appweb");

  const auto unlabel = [](api::Editor<Pod> pod) { pod.metadata().labels().erase("app"); };
  const Ptr<Pod> edited = complete(loop, pods.edit(created, unlabel)).value();
  CHECK(!edited->labels().is_set());
  CHECK(complete(loop, pods.edit(created, unlabel)).error().code == Code::conflict);

  Document status(edited->status());
  CHECK(api::set_condition(status.edit(), {"Ready", "True"}, WallTime()));
  const Ptr<Pod> ready = complete(loop, pods.update_status(edited, std::move(status))).value();
  CHECK(api::is_ready(*ready));
  CHECK(api::find_condition(ready->status(), "Ready").status() == "True");

  const Ptr<Pod> held = complete(loop, pods.add_finalizer(ready, "example.com/a")).value();
  CHECK(held->has_finalizer("example.com/a"));
  CHECK(complete(loop, pods.add_finalizer(held, "example.com/a")).value() == held);
  const Ptr<Pod> freed = complete(loop, pods.remove_finalizer(held, "example.com/a")).value();
  CHECK(freed->metadata().finalizers().empty());

  CHECK(complete(loop, pods.list("a")).value().items.size() == 1);
  CHECK(complete(loop, pods.remove(freed)).has_value());
  CHECK(complete(loop, pods.get({"a", "web"})).error().code == Code::not_found);
}

TEST_CASE("a cached resource records its writes, and skips those that change nothing") {
  test::Loop loop;
  test::FakeClient api(loop.env);
  client::InformerFactory informers(loop.env, api);
  test::Tasks tasks(loop);
  const client::CachedResource<Pod> pods(api, informers);
  pods.add_index("host", [](Pod pod) { return std::vector<std::string>{pod.spec().hostname()}; });
  int added = 0;
  pods.add_handler([&](const Ptr<Pod>& previous, const Ptr<Pod>&) { added += !previous; });
  informers.start(tasks.group);

  client::Outcome created;
  CHECK(complete(loop, pods.create(new_pod("web"), &created)).has_value());
  CHECK(!created.empty());
  loop.run(1s);
  CHECK(created.observed());
  CHECK(added == 1);
  CHECK(pods.by_index("host", "h1") == pods.list());
  for (const Ptr<Pod>& pod : pods.all()) CHECK(pod->name() == "web");

  const Ptr<Pod> pod = pods.get("a", "web");
  client::Outcome outcome;
  CHECK(complete(loop, pods.store_status(pod, Document(pod->status()), &outcome)).has_value());
  CHECK(complete(loop, pods.remove_finalizer(pod, "example.com/a", &outcome)).has_value());
  CHECK(outcome.empty());
  CHECK(complete(loop, pods.remove(pod, &outcome)).has_value());
  CHECK(!outcome.empty());
  CHECK(complete(loop, pods.remove(pod, &outcome)).has_value());
  loop.run(1s);
  CHECK(!pods.get("a", "web"));
  CHECK(pods.get("a", "web")->name().empty());
}

}  // namespace resource_test
