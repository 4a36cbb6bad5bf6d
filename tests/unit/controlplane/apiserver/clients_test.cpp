// Runs one suite against DirectClient and HttpClient, which must behave the same.
#include <catch2/catch_test_macros.hpp>

#include "skiff/api/client/http_client.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/lib/http/server.hpp"

namespace clients_test {

using namespace skiff;
using api::Value;
using client::Client;
using client::Write;

namespace {

namespace resources = client::resources;

// An API server with both kinds of client for one user.
class Clients {
 public:
  explicit Clients(registry::User user) : user_(std::move(user)) { run(open()); }
  ~Clients() {
    run(server_->stop());
    http_.reset();
    group_.cancel();
    run(group_.join());
    run(close());
  }

  Client& direct() { return *direct_; }
  Client& http() { return *http_; }
  Client& master() { return *master_; }

  void run(Task<void> task) {
    bool done = false;
    std::exception_ptr error;
    asio::co_spawn(io_, std::move(task), [&](std::exception_ptr e) {
      error = e;
      done = true;
    });
    io_.restart();
    while (!done) io_.run_one();
    if (error) std::rethrow_exception(error);
  }

 private:
  Task<void> open() {
    store::StoreOptions store_options;
    auto opened = co_await store::Store::open(env_, store::make_memory_log(), store_options);
    store_ = std::move(opened.value());
    registry_ = std::make_unique<registry::Registry>(env_, *store_, registry::Options());
    (co_await registry_->start(group_)).value();
    apiserver::Options options;
    options.static_tokens.push_back({"token", user_});
    api_ = std::make_unique<apiserver::ApiServer>(env_, *registry_, nullptr, std::move(options));
    http::ServerOptions server_options;
    server_options.address = "127.0.0.1";
    server_ = std::make_unique<http::Server>(env_, *api_, std::move(server_options));
    server_->listen().value();
    api_->set_ready();
    direct_ = std::make_unique<registry::DirectClient>(*registry_, user_);
    master_ = std::make_unique<registry::DirectClient>(*registry_, registry::master_user("test"));
    client::ClusterAccess access;
    access.server = "http://127.0.0.1:" + std::to_string(server_->port());
    access.token = "token";
    http_ = std::make_unique<client::HttpClient>(env_, access);
  }

  Task<void> close() { (co_await store_->close()).value(); }

  registry::User user_;
  asio::io_context io_{1};
  RealClock clock_;
  SystemRandom random_;
  metrics::Registry metrics_;
  BlockingPool blocking_{1};
  Env env_{io_.get_executor(), &clock_, &random_, &metrics_, &blocking_};
  TaskGroup group_{io_.get_executor()};
  std::unique_ptr<store::Store> store_;
  std::unique_ptr<registry::Registry> registry_;
  std::unique_ptr<apiserver::ApiServer> api_;
  std::unique_ptr<http::Server> server_;
  std::unique_ptr<registry::DirectClient> direct_;
  std::unique_ptr<registry::DirectClient> master_;
  std::unique_ptr<client::HttpClient> http_;
};

using Scenario = Task<void> (*)(Client* client, std::string* transcript);

// Runs `scenario` in process and over HTTP, and checks that both transcripts are identical.
std::string run_with_both_clients(const registry::User& user, Scenario prepare, Scenario scenario) {
  std::string transcript[2];
  for (int i = 0; i < 2; ++i) {
    Clients clients(user);
    std::string ignored;
    if (prepare != nullptr) clients.run(prepare(&clients.master(), &ignored));
    clients.run(scenario(i == 0 ? &clients.direct() : &clients.http(), &transcript[i]));
  }
  CHECK(transcript[0] == transcript[1]);
  return transcript[0];
}

Value config_map(std::string_view name, std::string_view value) {
  Value metadata = Value::object({{"name", name}, {"namespace", "default"}});
  return Value::object(
      {{"metadata", std::move(metadata)}, {"data", Value::object({{"k", value}})}});
}

Value changed_data(std::string_view value) {
  return Value::object({{"data", Value::object({{"k", value}})}});
}

void report(std::string& transcript, const Result<api::ObjectPtr>& result) {
  if (!result) {
    transcript += result.error().message + "\n";
    return;
  }
  transcript += (*result)->name() + " " + api::to_json((**result)["data"]) + "\n";
}

Task<void> single_writes(Client* client, std::string* transcript) {
  const client::Ref maps = resources::kConfigMaps.in("default");
  const client::Ref map = resources::kConfigMaps.at("default", "a");
  report(*transcript, co_await client->create(maps, config_map("a", "1")));
  report(*transcript, co_await client->create(maps, config_map("a", "2")));
  report(*transcript, co_await client->update(resources::kConfigMaps, config_map("a", "3")));
  report(*transcript, co_await client->patch(map, api::PatchType::merge, changed_data("4")));
  report(*transcript, co_await client->get(map));
  client::DeleteOptions dry_run;
  dry_run.dry_run = true;
  const auto dry_run_result = co_await client->remove(map, dry_run);
  *transcript += dry_run_result ? "would be removed\n" : "kept\n";
  client::DeleteOptions wrong_uid;
  wrong_uid.uid = "another";
  const auto kept = co_await client->remove(map, wrong_uid);
  *transcript += kept ? "removed\n" : "kept\n";
  client::ListOptions options;
  options.field_selector = "metadata.name=a";
  const auto list = co_await client->list(maps, options);
  *transcript += std::to_string(list ? list->items.size() : 0) + " listed\n";
  const auto removed = co_await client->remove(map);
  *transcript += removed ? "removed\n" : "kept\n";
  report(*transcript, co_await client->get(map));
}

Task<void> batches(Client* client, std::string* transcript) {
  std::vector<Write> writes;
  for (int i = 0; i < 40; ++i) {
    for (const char* name : {"a", "b", "c"}) {
      Write write;
      write.type = i == 0 ? Write::Type::create : Write::Type::patch;
      write.ref = i == 0 ? resources::kConfigMaps.in("default")
                         : resources::kConfigMaps.at("default", name);
      write.object = i == 0 ? config_map(name, "0") : changed_data(std::to_string(i));
      writes.push_back(std::move(write));
    }
  }
  Write last;
  last.type = Write::Type::remove;
  last.ref = resources::kConfigMaps.at("default", "b");
  writes.push_back(std::move(last));
  const auto results = co_await client->batch(std::move(writes));
  for (const auto& result : results) {
    if (!result) report(*transcript, result);
  }
  for (const char* name : {"a", "b", "c"}) {
    report(*transcript, co_await client->get(resources::kConfigMaps.at("default", name)));
  }
}

Task<void> watch_events(Client* client, std::string* transcript) {
  const client::Ref maps = resources::kConfigMaps.in("default");
  client::ListOptions options;
  options.field_selector = "metadata.name=a";
  const auto list = co_await client->list(maps, options);
  options.resource_version = list->resource_version;
  auto stream = co_await client->watch(maps, options);
  (co_await client->create(maps, config_map("b", "1"))).value();
  (co_await client->create(maps, config_map("a", "1"))).value();
  (co_await client->patch(maps.at("default", "a"), api::PatchType::merge, changed_data("2")))
      .value();
  (co_await client->remove(maps.at("default", "a"))).value();
  for (int seen = 0; seen < 3;) {
    const auto events = co_await (*stream)->next();
    for (const client::WatchEvent& e : *events) {
      if (e.type == client::WatchEvent::Type::bookmark) continue;
      *transcript += std::to_string(static_cast<int>(e.type)) + " " + e.object->name() + " " +
                     api::to_json((*e.object)["data"]) + "\n";
      ++seen;
    }
  }
}

Task<void> two_nodes(Client* client, std::string* /*transcript*/) {
  for (const char* name : {"a", "b"}) {
    Value node = Value::object({{"metadata", Value::object({{"name", name}})}});
    (co_await client->create(resources::kNodes, std::move(node))).value();
  }
  Value secret = config_map("secret", "hidden");
  secret.erase("data");
  (co_await client->create(resources::kSecrets.in("default"), std::move(secret))).value();
}

Task<void> as_node_a(Client* client, std::string* transcript) {
  Value labels = Value::object({{"metadata", Value::object({{"labels", Value::object()}})}});
  labels.member("metadata").member("labels").set("zone", "z");
  for (const char* name : {"a", "b"}) {
    report(*transcript, co_await client->patch(resources::kNodes.at("", name),
                                               api::PatchType::merge, Value(labels)));
  }
  report(*transcript, co_await client->get(resources::kSecrets.at("default", "secret")));
  const auto all = co_await client->list(resources::kSecrets, client::ListOptions());
  *transcript += all ? "every secret is listed\n" : all.error().message + "\n";
  report(*transcript,
         co_await client->create(resources::kConfigMaps.in("default"), config_map("a", "1")));
}

}  // namespace

TEST_CASE("a component's individual writes") {
  CHECK(run_with_both_clients(registry::master_user("test"), nullptr, single_writes) ==
        R"(a {"k":"1"}
configmaps "a" already exists
a {"k":"3"}
a {"k":"4"}
a {"k":"4"}
would be removed
kept
1 listed
removed
configmaps "a" not found
)");
}

TEST_CASE("a batch keeps the order of writes to one object") {
  CHECK(run_with_both_clients(registry::master_user("test"), nullptr, batches) == R"(a {"k":"39"}
configmaps "b" not found
c {"k":"39"}
)");
}

TEST_CASE("a watch delivers events in order") {
  CHECK(run_with_both_clients(registry::master_user("test"), nullptr, watch_events) ==
        R"(0 a {"k":"1"}
1 a {"k":"2"}
2 a {"k":"2"}
)");
}

TEST_CASE("a node has the same permissions in process and over HTTP") {
  CHECK(run_with_both_clients(registry::node_user("a"), two_nodes, as_node_a) ==
        R"(a null
nodes "b" is forbidden: User "system:node:a" cannot patch resource "nodes" in API group "" at the cluster scope
secrets "secret" is forbidden: User "system:node:a" cannot get resource "secrets" in API group "" in the namespace "default"
secrets is forbidden: User "system:node:a" cannot list resource "secrets" in API group "" at the cluster scope
configmaps is forbidden: User "system:node:a" cannot create resource "configmaps" in API group "" in the namespace "default"
)");
}

}  // namespace clients_test
