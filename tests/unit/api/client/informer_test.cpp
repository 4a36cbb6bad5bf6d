#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "support/fake_client.hpp"
#include "support/loop.hpp"

#include "skiff/api/client/informer.hpp"
#include "skiff/lib/base/stale_caches.hpp"
#include "skiff/lib/base/supervisor.hpp"

namespace informer_test {

using namespace skiff;
using api::ObjectPtr;
using api::Value;
using client::Informer;
using test::FakeClient;
using test::Loop;
using test::Tasks;

namespace {

const client::Ref kPods = client::resources::kPods;

Value pod(const char* name, const char* node = "") {
  return Value::object({{"apiVersion", "v1"},
                        {"kind", "Pod"},
                        {"metadata", Value::object({{"name", name}})},
                        {"spec", Value::object({{"nodeName", node}})}});
}

struct Fixture {
  Loop loop;
  FakeClient api{loop.env};
  Informer informer{loop.env, api, kPods};
  std::string log;
  Tasks tasks{loop};

  Fixture() {
    informer.add_index("node", [](const api::Object& o) {
      return std::vector<std::string>{o["spec"]["nodeName"].as_string()};
    });
    informer.add_handler([this](const ObjectPtr& before, const ObjectPtr& now) {
      log += !before ? '+' : now ? '~' : '-';
      log += (now ? now : before)->name() + " ";
    });
  }
  void start() {
    informer.start(tasks.group);
    loop.run(1s);
  }
  std::string take() { return std::exchange(log, ""); }
};

}  // namespace

TEST_CASE("an informer lists, then watches") {
  Fixture f;
  (void)f.api.create_now(kPods.in("a"), pod("one"));
  CHECK_FALSE(f.informer.synced());
  f.start();
  CHECK(f.informer.synced());
  CHECK(f.take() == "+one ");
  (void)f.api.create_now(kPods.in("b"), pod("two"));
  (void)f.api.patch_now(kPods.at("a", "one"),
                        Value::object({{"spec", Value::object({{"nodeName", "n1"}})}}));
  (void)f.api.remove_now(kPods.at("b", "two"));
  f.loop.run();
  CHECK(f.take() == "+two ~one -two ");
  CHECK(f.informer.reached(f.api.revision));
  CHECK_FALSE(f.informer.reached(f.api.revision + 1));
  CHECK(f.informer.get("b", "two") == nullptr);
  CHECK(f.informer.by_index("node", "n1").size() == 1);
  CHECK(f.informer.by_index("node", "").empty());
  CHECK(f.informer.in_namespace("a").size() == 1);
  CHECK(f.informer.in_namespace("b").empty());
}

TEST_CASE("an object that the transform leaves out is deleted for handlers, and can return") {
  Fixture f;
  f.informer.set_transform([](const ObjectPtr& object) {
    return (*object)["spec"]["nodeName"].as_string() == "out" ? nullptr : object;
  });
  const auto move_to = [&](const char* name, const char* node) {
    (void)f.api.patch_now(kPods.at("a", name),
                          Value::object({{"spec", Value::object({{"nodeName", node}})}}));
  };
  (void)f.api.create_now(kPods.in("a"), pod("one"));
  (void)f.api.create_now(kPods.in("a"), pod("two", "out"));
  f.start();
  CHECK(f.take() == "+one ");
  const bool relists = GENERATE(false, true);
  if (relists) {
    f.api.break_watches(Error{Code::unavailable, "gone"}, false);
    f.loop.run();
  }
  move_to("one", "out");
  move_to("two", "in");
  if (relists) f.api.break_watches(Error{Code::expired, "too old"}, true);
  f.loop.run(1min);
  CHECK(f.take() == "-one +two ");
  CHECK(f.informer.by_index("node", "").empty());
  CHECK(f.informer.reached(f.api.revision));
}

TEST_CASE("an index follows the keys that an object gains, keeps, repeats and loses") {
  Fixture f;
  f.informer.add_index("letters", [](const api::Object& o) {
    std::vector<std::string> keys;
    for (const char letter : o["spec"]["nodeName"].as_string()) keys.emplace_back(1, letter);
    return keys;
  });
  f.start();
  REQUIRE(f.api.create_now(kPods.in("a"), pod("p")).has_value());
  for (const std::string_view letters : {"cab", "abc", "bbd", "b", "", "dd", "a"}) {
    const Value patch = Value::object({{"spec", Value::object({{"nodeName", letters}})}});
    REQUIRE(f.api.patch_now(kPods.at("a", "p"), patch).has_value());
    f.loop.run(1s);
    for (const std::string_view key : {"a", "b", "c", "d"})
      CHECK(f.informer.count_by_index("letters", key) == (letters.contains(key) ? 1 : 0));
  }
}

TEST_CASE("a broken watch resumes without a new list") {
  Fixture f;
  f.start();
  const std::size_t lists = f.api.lists;
  f.api.break_watches(Error{Code::unavailable, "gone"}, false);
  f.loop.run();
  (void)f.api.create_now(kPods.in("a"), pod("one"));
  f.loop.run(1min);
  CHECK(f.take() == "+one ");
  CHECK(f.api.lists == lists);
}

TEST_CASE("a watch that cannot pass an event lists again") {
  Fixture f;
  f.start();
  const std::size_t lists = f.api.lists;
  SECTION("an event that cannot be decoded") {
    f.api.break_watches(bad_request("exceeded max depth"), false);
    f.loop.run(1s);
  }
  SECTION("a connection that breaks each time") {
    for (int i = 0; i < 10; ++i) {
      f.api.break_watches(unavailable("connection reset"), false);
      f.loop.run(1s);
    }
  }
  CHECK(f.api.lists == lists + 1);
}

TEST_CASE("a cache is reported for as long as it fails") {
  Loop loop;
  const Supervisor supervisor(loop.env);
  const Env& env = supervisor.env();
  FakeClient api(env);
  Tasks tasks(loop);
  std::optional<Informer> informer(std::in_place, env, api, kPods);
  api.list_errors["pods"] = {Code::forbidden, "denied"};
  informer->start_scoped(tasks.group);
  loop.run(5s);
  CHECK(stale_caches(env).empty());
  loop.run(1min);
  CHECK(stale_caches(env)["pods"] == "denied");
  SECTION("it recovers, and no event follows") { api.list_errors.clear(); }
  SECTION("its resource is removed") { api.list_errors["pods"] = {Code::not_found, "unknown"}; }
  SECTION("it is no longer needed") { informer.reset(); }
  loop.run(1min);
  CHECK(stale_caches(env).empty());
}

TEST_CASE("an expired watch relists and reports the differences") {
  Fixture f;
  (void)f.api.create_now(kPods.in("a"), pod("kept"));
  (void)f.api.create_now(kPods.in("a"), pod("changed"));
  (void)f.api.create_now(kPods.in("a"), pod("gone"));
  (void)f.api.create_now(kPods.in("a"), pod("replaced"));
  f.start();
  (void)f.take();
  f.api.break_watches(Error{Code::unavailable, "gone"}, false);
  f.loop.run();
  (void)f.api.patch_now(kPods.at("a", "changed"),
                        Value::object({{"spec", Value::object({{"nodeName", "n1"}})}}));
  (void)f.api.remove_now(kPods.at("a", "gone"));
  (void)f.api.remove_now(kPods.at("a", "replaced"));
  (void)f.api.create_now(kPods.in("a"), pod("replaced"));
  (void)f.api.create_now(kPods.in("a"), pod("new"));
  f.api.break_watches(Error{Code::expired, "too old"}, true);
  f.loop.run(1min);
  CHECK(f.take() == "-gone ~changed +new -replaced +replaced ");
  CHECK(f.informer.all().size() == 4);
  CHECK(f.informer.by_index("node", "n1").size() == 1);
}

TEST_CASE("a late handler receives all cached objects") {
  Fixture f;
  (void)f.api.create_now(kPods.in("a"), pod("one"));
  f.start();
  std::string seen;
  f.informer.add_handler([&](const ObjectPtr& before, const ObjectPtr& now) {
    CHECK(before == nullptr);
    seen += now->name();
  });
  CHECK(seen == "one");
}

TEST_CASE("other tasks run during a large first list, and a handler added then misses nothing") {
  Fixture f;
  constexpr std::size_t kCount = 1200;
  for (std::size_t i = 0; i < kCount; ++i) {
    (void)f.api.create_now(kPods.in("a"), pod(std::to_string(i).c_str()));
  }
  f.informer.start(f.tasks.group);
  std::size_t cached = 0, largest_step = 0, handled = 0;
  while (!f.informer.synced()) {
    const std::size_t size = f.informer.all().size();
    if (cached == 0 && size > 0) {
      f.informer.add_handler([&](const ObjectPtr&, const ObjectPtr&) { ++handled; });
    }
    largest_step = std::max(largest_step, size - std::exchange(cached, size));
    f.loop.io.restart();
    REQUIRE(f.loop.io.poll_one() == 1);
  }
  CHECK(f.informer.all().size() == kCount);
  CHECK(std::max(largest_step, kCount - cached) == 100);
  CHECK(handled == kCount);
}

TEST_CASE("a scoped informer's watch ends with it") {
  Fixture f;
  std::optional<Informer> scoped(std::in_place, f.loop.env, f.api, kPods);
  scoped->add_handler([&](const ObjectPtr&, const ObjectPtr&) { f.log += "called"; });
  scoped->start_scoped(f.tasks.group);
  f.loop.run(1s);
  CHECK(f.api.open_watches() == 1);
  (void)f.api.create_now(kPods.in("a"), pod("one"));
  scoped.reset();
  f.loop.run();
  CHECK(f.take() == "");
  CHECK(f.api.open_watches() == 0);
  CHECK(f.tasks.group.size() == 0);
}

TEST_CASE("waiting for an informer that cannot list ends") {
  Fixture f;
  f.api.list_errors["pods"] = {Code::forbidden, "denied"};
  std::optional<Informer> scoped(std::in_place, f.loop.env, f.api, kPods);
  const auto record = [](Task<Result<void>> task, std::string* log) -> Task<void> {
    const Result<void> result = co_await std::move(task);
    *log += result ? "synced" : result.error().message;
  };
  f.tasks.group.spawn("list", record(scoped->list_once(), &f.log));
  f.loop.run();
  CHECK(f.take() == "denied");

  scoped->start_scoped(f.tasks.group);
  f.tasks.group.spawn("short wait", record(scoped->wait_synced(10s), &f.log));
  f.tasks.group.spawn("long wait", record(scoped->wait_synced(1h), &f.log));
  f.loop.run(11s);
  CHECK(f.take() == "timed out waiting for the list of pods: denied");
  scoped.reset();
  f.loop.run();
  CHECK(f.take() == "stopped watching pods");
  CHECK(f.tasks.group.size() == 0);
}

}  // namespace informer_test
