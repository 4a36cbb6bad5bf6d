// Writes give the same results whether or not their steps run on other threads, and whether or not
// they share the stored spec.
#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/offload_batch.hpp"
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

// Large enough for a batch. Some are invalid.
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

TEST_CASE("batched writes have the results of others, and respect quotas") {
  std::vector<client::Write> writes;
  for (int i = 0; i < kPods; ++i) {
    writes.push_back(creation(i));
    writes.push_back(write_of(Type::patch, i, "status", "status: {phase: Running}"));
    writes.push_back(write_of(Type::patch, i, "", "metadata: {labels: {a: b}}"));
    writes.push_back(write_of(Type::remove, i, "", "{}"));
  }
  const std::vector<std::string> expected = Server().write(writes);
  CHECK(std::ranges::count_if(expected, [](auto& text) { return text[0] == '{'; }) == 4 * kQuota);
  Server server;
  const BatchPool pool(server.env.executor, 0, 1);
  CHECK(server.write(writes) == expected);
}

TEST_CASE("a batch creates nothing in a namespace that was deleted while it was planned") {
  Server server;
  const BatchPool pool(server.env.executor, 0, 1);
  const client::Ref ns = client::resources::kNamespaces.at("", "deleted");
  server.create(ns, R"({"metadata":{"name":"deleted"}})").value();
  std::vector<client::Write> writes;
  for (int i = 0; i < 200; ++i) {
    client::Write& write = writes.emplace_back(creation(i));
    write.ref = client::resources::kConfigMaps.at(ns.name, "");
  }
  std::vector<Result<ObjectPtr>> results;
  asio::co_spawn(server.io, server.client->batch(std::move(writes)),
                 [&](const std::exception_ptr&, auto done) { results = std::move(done); });
  for (int i = 0; i < 20; ++i) server.step();  // the first writes are planned
  server.run(server.client->remove(ns, {})).value();
  REQUIRE(results.empty());
  while (results.empty()) server.step();
  for (const Result<ObjectPtr>& result : results)
    REQUIRE((!result && result.error().code == Code::forbidden));
}

TEST_CASE("batched dry runs take no node port from other writes") {
  Server server;
  const BatchPool pool(server.env.executor, 0, 1);
  constexpr int kWrites = 16;
  int ended = 0;
  for (int i = 1; i <= kWrites; ++i) {
    Value service = creation(i).object;
    service.set("spec", parse(R"({"type":"NodePort","ports":[{"port":80,"nodePort":30080}]})"));
    client::WriteOptions options;
    options.dry_run = i < kWrites;
    const client::Ref ref = client::resources::kServices.at("default", "");
    asio::co_spawn(server.io, server.client->create(ref, service, options),
                   [&](const std::exception_ptr&, const Result<ObjectPtr>& result) {
                     CHECK((result ? "" : result.error().message) == "");
                     ++ended;
                   });
  }
  while (ended < kWrites) server.step();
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
