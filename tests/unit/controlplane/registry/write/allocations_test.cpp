// Two registries on one store: IPs and ports are allocated only once, and each cleans up the
// other's leaked reservations.
#include <catch2/catch_test_macros.hpp>

#include <set>

#include "skiff/controlplane/registry/registry.hpp"
#include "unit/controlplane/registry/fixture.hpp"

namespace allocations_test {

using namespace skiff;
using namespace skiff::test;

namespace {

struct TwoServers {
  asio::io_context io;
  VirtualClock clock;
  SeededRandom random{1};
  metrics::Registry metrics;
  BlockingPool blocking{0};
  Env env{io.get_executor(), &clock, &random, &metrics, &blocking};
  TaskGroup group{io.get_executor()};
  TaskGroup first{io.get_executor()};  // background tasks of the first server
  std::unique_ptr<store::Store> store;
  std::vector<std::unique_ptr<registry::Registry>> servers;
  std::vector<int> ports;
  std::vector<std::string> rejections;

  Task<void> boot() {
    auto opened = co_await store::Store::open(env, store::make_memory_log(), {});
    store = std::move(*opened);
    registry::Options options;
    options.node_port_min = 30000;
    options.node_port_max = 30009;
    options.shared = true;
    for (int i = 0; i < 2; ++i) {
      servers.push_back(std::make_unique<registry::Registry>(env, *store, options));
      const auto started = co_await servers.back()->start(i == 0 ? first : group);
      SKIFF_ASSERT(started, "the registry starts");
    }
  }

  Task<void> create_service(int server, int number) {
    Value doc = parse(R"({"apiVersion":"v1","kind":"Service","metadata":{},
                          "spec":{"type":"NodePort","ports":[{"port":80}]}})");
    doc.member("metadata").set("name", "s" + std::to_string(number));
    registry::Target target{api::find_resource("", "v1", "services"), "default", "", ""};
    registry::WriteContext context;
    context.user = std::make_shared<registry::User>(registry::User{.name = "test"});
    auto written = co_await servers[static_cast<std::size_t>(server)]->create(
        std::move(target), std::move(doc), std::move(context));
    if (!written) {
      rejections.push_back(written.error().message);
      co_return;
    }
    const ObjectPtr object = registry::object_of(written->item);
    const Value& root = object->root();
    ports.push_back(static_cast<int>(root["spec"]["ports"][std::size_t{0}]["nodePort"].as_int()));
  }

  void run(Duration d) { clock.run_for(io, d); }
};

}  // namespace

TEST_CASE("two servers never allocate the same node port") {
  TwoServers fixture;
  fixture.group.spawn("boot", fixture.boot());
  fixture.run(1s);
  REQUIRE(fixture.servers.size() == 2);
  for (int i = 0; i < 10; ++i) {
    fixture.group.spawn("make", fixture.create_service(i % 2, i));
  }
  fixture.run(5s);
  CHECK(fixture.rejections.empty());
  CHECK(std::set<int>(fixture.ports.begin(), fixture.ports.end()).size() == 10);
  // Both servers report that the range is exhausted. A value released on one is available on the
  // other.
  fixture.group.spawn("make", fixture.create_service(0, 10));
  fixture.run(5s);
  CHECK(fixture.rejections.size() == 1);
  const auto remove = [](TwoServers* p) -> Task<void> {
    registry::Target target{api::find_resource("", "v1", "services"), "default", "s3", ""};
    registry::WriteContext context;
    context.user = std::make_shared<registry::User>(registry::User{.name = "test"});
    registry::DeleteOptions options;
    const auto gone =
        co_await p->servers[1]->remove(std::move(target), std::move(options), std::move(context));
    SKIFF_ASSERT(gone, "the Service is deleted");
  };
  fixture.group.spawn("remove", remove(&fixture));
  fixture.run(5s);
  fixture.group.spawn("make", fixture.create_service(0, 11));
  fixture.run(5s);
  CAPTURE(fixture.rejections);
  CHECK(fixture.rejections.size() == 1);
  CHECK(fixture.ports.size() == 11);
  // There is exactly one key per allocation: ten ports and eleven addresses.
  const auto keys = fixture.store->range(store::Range::prefix("/skiff/allocations/"));
  REQUIRE(keys.has_value());
  CHECK(keys->items.size() == 21);
  fixture.first.cancel();
  fixture.group.cancel();
  fixture.run(1s);
  fixture.group.spawn(
      "close", [](TwoServers* p) -> Task<void> { (void)co_await p->store->close(); }(&fixture));
  fixture.run(1s);
}

TEST_CASE("Events written by a stopped server still expire") {
  TwoServers fixture;
  fixture.group.spawn("boot", fixture.boot());
  fixture.run(1s);
  const auto create_event = [](TwoServers* p, std::size_t server) -> Task<void> {
    Value doc = parse(R"({"apiVersion":"v1","kind":"Event","metadata":{},"reason":"Tested",
                          "involvedObject":{"kind":"Pod","namespace":"default","name":"p"}})");
    doc.member("metadata").set("name", "e" + std::to_string(server));
    registry::Target target{api::find_resource("", "v1", "events"), "default", "", ""};
    registry::WriteContext context;
    context.user = std::make_shared<registry::User>(registry::User{.name = "test"});
    auto written =
        co_await p->servers[server]->create(std::move(target), std::move(doc), std::move(context));
    SKIFF_ASSERT(written, "the Event is created");
  };
  fixture.group.spawn("note", create_event(&fixture, 0));
  fixture.run(1s);
  fixture.first.cancel();
  fixture.run(30min);
  fixture.group.spawn("note", create_event(&fixture, 1));
  fixture.run(1s);
  const auto events = [&] {
    return fixture.store->range(store::Range::prefix("/core/events/")).value().items.size();
  };
  CHECK(events() == 2);
  fixture.run(90min);
  CHECK(events() == 0);
  fixture.group.cancel();
  fixture.run(1s);
  fixture.group.spawn(
      "close", [](TwoServers* p) -> Task<void> { (void)co_await p->store->close(); }(&fixture));
  fixture.run(1s);
}

}  // namespace allocations_test
