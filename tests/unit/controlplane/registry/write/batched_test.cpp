// Batches of writes.
#include <catch2/catch_test_macros.hpp>

#include "unit/controlplane/registry/fixture.hpp"

namespace batched_test {

using namespace skiff;
using namespace skiff::test;
using Type = client::Write::Type;

namespace {

constexpr int kPods = 40, kQuota = 25;

client::Write write_of(Type type, int number, const char* subresource, const std::string& yaml) {
  client::Write write;
  write.type = type;
  write.ref = client::resources::kPods.at("default", "p" + std::to_string(number));
  write.ref.subresource = subresource;
  write.object = api::parse_yaml(yaml).value();
  return write;
}

// Some are invalid.
client::Write creation(int number) {
  client::Write write = write_of(
      Type::create, number, "",
      number % 7 == 6
          ? "spec: {}"
          : "spec: {automountServiceAccountToken: false, containers: [{name: c, image: i}]}");
  Value& metadata = write.object.member("metadata");
  metadata.set("name", std::exchange(write.ref.name, ""));
  metadata.member("annotations").set("padding", std::string(10'000, 'x'));
  return write;
}

struct Server : Fixture {
  Server() {
    create(client::resources::kServiceAccounts.at("default", ""),
           R"({"metadata":{"name":"default"}})")
        .value();
    create(client::resources::kResourceQuotas.at("default", ""),
           R"({"metadata":{"name":"q"},"spec":{"hard":{"pods":)" + std::to_string(kQuota) + "}}}")
        .value();
  }

  // Each result as stored, without its random UID, or its error.
  std::vector<std::string> write(std::vector<client::Write> writes) {
    std::vector<std::string> out;
    for (const Result<ObjectPtr>& result : run(client->batch(std::move(writes)))) {
      std::string& text = out.emplace_back(result ? (*result)->json() : result.error().message);
      if (result) text.erase(text.find((*result)->uid()), (*result)->uid().size());
    }
    return out;
  }
};

}  // namespace

TEST_CASE("a batch keeps the order of each object's writes, and respects quotas") {
  std::vector<client::Write> writes;
  for (int i = 0; i < kPods; ++i) {
    writes.push_back(creation(i));
    writes.push_back(write_of(Type::patch, i, "status", "status: {phase: Running}"));
    writes.push_back(write_of(Type::patch, i, "", "metadata: {labels: {a: b}}"));
  }
  Server server;
  const std::vector<std::string> results = server.write(writes);
  CHECK(std::ranges::count_if(results, [](auto& text) { return text[0] == '{'; }) == 3 * kQuota);
}

TEST_CASE("a batch is one append to the log, also under a quota") {
  Server server;
  const auto& appends = server.metrics.counter("skiff_store_appends_total", "");
  const double before = appends.value();
  server.write({creation(0), creation(1), creation(2), creation(3)});
  CHECK(appends.value() == before + 1);
}

TEST_CASE("a batch that is cancelled during admission writes nothing") {
  Server server;
  server.webhook.slow = true;
  const store::Revision revision = server.store->revision();
  TaskGroup group(server.env.executor);
  group.spawn("batch", [](client::Client* client) -> Task<void> {
    co_await client->batch({creation(0), creation(1)});
  }(server.client));
  server.settle();
  CHECK(server.webhook.slow_calls == 2);
  group.cancel();
  server.run(group.join());
  server.run(server.clock.sleep_for(2s));
  CHECK(server.store->revision() == revision);
}

TEST_CASE("a status patch changes neither the stored spec nor the version that readers hold") {
  const auto patched = [](api::PatchType type, const std::string& patch) {
    Server server;
    server.write({creation(0)});
    client::Write write = write_of(Type::patch, 0, "status", patch);
    write.patch_type = type;
    const ObjectPtr held = server.get(write.ref).value();
    const std::string before = api::to_json(held->root());
    const std::string result = server.write({write}).front();
    CHECK(api::to_json(held->root()) == before);
    return result;
  };
  const std::string expected =
      patched(api::PatchType::json, "[{op: replace, path: /status/phase, value: Running}]");
  CHECK(parse(expected)["spec"]["containers"].items()[0]["image"] == "i");
  for (const auto type : {api::PatchType::merge, api::PatchType::strategic}) {
    for (const std::string spec : {"{}", "null", "{containers: [{name: c, image: other}]}"})
      CHECK(patched(type, "{status: {phase: Running}, spec: " + spec + "}") == expected);
    CHECK(!patched(type, "spec: {nodeName: 1}").starts_with('{'));
  }
}

}  // namespace batched_test
