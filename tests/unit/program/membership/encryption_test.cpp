#include "skiff/program/membership/encryption.hpp"

#include <poll.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/files.hpp"
#include "skiff/program/membership/key_rotation.hpp"
#include "skiff/storage/store/snapshot.hpp"
#include "support/fixture.hpp"

namespace encryption_test {

using namespace skiff;
using namespace skiff::membership;
using namespace skiff::test;

namespace {

EncryptionOptions options_in(const Directory& directory) { return {.data_dir = directory.path}; }

std::unique_ptr<store::Store> make_store(Loop& loop) {
  auto opened = finish(loop, store::Store::open(loop.env, store::make_memory_log(), {}));
  REQUIRE(ok(opened));
  return std::move(*opened);
}

store::ItemPtr put(Loop& loop, store::Store& store, const std::string& key) {
  store::Op op;
  op.key = key;
  op.value = R"({"kind":"Secret","metadata":{"name":"s","resourceVersion":""},"data":{}})";
  op.revision_slot = static_cast<std::uint32_t>(op.value.find("\"\"") + 1);
  op.attributes = {{"metadata.name", "s"}};
  std::vector<store::Op> ops;
  ops.push_back(std::move(op));
  auto results = finish(loop, store.commit(std::move(ops)));
  REQUIRE(ok(results.front()));
  return *results.front();
}

// Only lists the servers: they share one store, and all of them act as its leader.
struct Members final : ClusterMembership {
  Result<std::unique_ptr<store::Log>> open_log(store::EncryptorPtr) override {
    return store::make_memory_log();
  }
  bool shared() const override { return true; }
  Task<Result<void>> admit(ServerRecord) override { co_return Result<void>(); }
  Task<Result<void>> remove(std::string) override { co_return Result<void>(); }
  Task<ClusterStatus> report() override {
    ClusterStatus out{.quorum = true};
    for (const auto& name : names) out.servers.push_back({.name = name});
    co_return out;
  }
  std::set<std::string> names;
};

struct Cluster {
  struct Server {
    Server(Cluster& c, const EncryptionOptions& options)
        : encryption(*Encryption::open(c.loop.env, options).value()),
          keys(c.loop.env, encryption, *c.store, c.members, c.identity),
          tasks(c.loop) {
      REQUIRE(ok(finish(c.loop, encryption.initialize(c.store.get()))));
      keys.start(tasks.group);
    }
    Encryption encryption;
    KeyRotation keys;
    Tasks tasks;
  };

  void write_keys(const std::string& name, const pki::EncryptionKeys& keys) const {
    REQUIRE(ok(files::write_private(directory.path + "/" + name, keys.to_text())));
  }
  Server& start(const std::string& name, const pki::EncryptionKeys& keys,
                std::vector<std::string> resources = {"secrets"}) {
    write_keys(name, keys);
    EncryptionOptions options;
    options.node_name = name;
    options.keys_file = directory.path + "/" + name;
    options.resources = std::move(resources);
    members.names.insert(name);
    servers.erase(name);
    Server& server = servers.try_emplace(name, *this, options).first->second;
    loop.run(1min);
    return server;
  }
  api::Value status() {
    loop.run(1min);
    return api::encode_record(finish(loop, servers.begin()->second.keys.status()).value());
  }
  std::string record() const { return store->get(store::kDataKeysKey).value()->value; }
  // What a process with only these root keys gets from the stored record.
  Result<store::EncryptorPtr> unlock(const pki::EncryptionKeys& roots) const {
    const auto encryptor = Encryption::decryptor(roots, "the test");
    return store::DataKeyEncryptor::from(encryptor.get())->with_keys(record());
  }

  Loop loop;
  Directory directory;
  std::unique_ptr<store::Store> store = make_store(loop);
  Members members;
  Identity identity;
  const pki::EncryptionKeys old_key = pki::EncryptionKeys::generate(loop.random);
  const pki::EncryptionKeys new_key = pki::EncryptionKeys::generate(loop.random);
  const pki::EncryptionKeys both = old_key.with(new_key);
  std::map<std::string, Server> servers;
};

}  // namespace

TEST_CASE("encryption: kinds are named as kubectl names them") {
  Loop loop;
  const Directory directory;
  EncryptionOptions options = options_in(directory);
  options.resources = {"secrets", "deployments.apps"};
  const auto encryptor = Encryption::open(loop.env, options).value()->encryptor();
  CHECK(encryptor->covers("/core/secrets/a/b"));
  CHECK(encryptor->covers("/apps/deployments/a/b"));
  CHECK_FALSE(encryptor->covers("/core/configmaps/a/b"));
  for (const char* kind : {"secret", "deployments", "leases.coordination.k8s.io", "events", ""}) {
    options.resources = {kind};
    const auto refused = Encryption::open(loop.env, options);
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().message.starts_with(std::string("--encrypt ") + kind + ": "));
  }
}

TEST_CASE("encryption: a root key is generated only for a new store, and is private") {
  Cluster c;
  const std::string path = c.directory.path + "/pki/encryption.keys";
  const Cluster::Server first(c, options_in(c.directory));
  CHECK(std::filesystem::status(path).permissions() == std::filesystem::perms(0600));
  CHECK(ok(c.unlock(pki::EncryptionKeys::parse(files::read(path).value()).value())));
  std::filesystem::remove(path);
  const auto again = Encryption::open(c.loop.env, options_in(c.directory));
  CHECK(ok(finish(c.loop, again.value()->initialize(c.store.get()))));
  CHECK_FALSE(std::filesystem::exists(path));
}

TEST_CASE("encryption: missing or invalid keys produce a one-line error") {
  Loop loop;
  const Directory directory;
  EncryptionOptions options = options_in(directory);
  options.keys_file = directory.path + "/nowhere";
  CHECK(Encryption::open(loop.env, options).error().message.find("/nowhere") != std::string::npos);
  REQUIRE(ok(files::write_private(options.keys_file, "swordfish\n")));
  const auto wrong = Encryption::open(loop.env, options);
  REQUIRE_FALSE(wrong.has_value());
  CHECK(wrong.error().message.find("line 1 is not a valid key") != std::string::npos);
  CHECK(wrong.error().message.find("swordfish") == std::string::npos);
}

TEST_CASE("keys are read from a command, with a timeout") {
  CHECK(daemon::run_key_command("printf 'a\\nb\\n'", 10s).value() == "a\nb\n");
  CHECK(daemon::run_key_command("echo no >&2; exit 3", 10s).error().message.ends_with(" failed"));
  CHECK(daemon::run_key_command("TOKEN=canary false", 10s).error().message ==
        "the key command failed");
  CHECK(daemon::run_key_command("sleep 60", 50ms).error().message == "the key command timed out");
  // The shell's children exit too, which closes their end of this pipe.
  int ends[2];
  REQUIRE(::pipe(ends) == 0);
  const std::string holder = "sleep 60 3>&" + std::to_string(ends[1]) + "; true";
  CHECK(!daemon::run_key_command(holder, 50ms));
  ::close(ends[1]);
  pollfd closed{ends[0], POLLIN, 0};
  CHECK(::poll(&closed, 1, 10'000) == 1);
  ::close(ends[0]);
  CHECK(daemon::run_key_command("yes", 10s).error().message ==
        "the key command exceeded the output size limit");
}

TEST_CASE("encryption: an interrupted rotation resumes, and rewrites each object once") {
  for (const Duration interruption : {0ms, 6ms, 12ms, 18ms, 28ms}) {
    Cluster c;
    KeyRotation& a = c.start("a", c.old_key).keys;
    std::vector<store::ItemPtr> items;
    for (int i = 0; i < 150; ++i) {
      items.push_back(put(c.loop, *c.store, "/core/secrets/a/" + std::to_string(i)));
    }
    const store::ItemPtr pod = put(c.loop, *c.store, "/core/pods/a/p");
    const api::Value before = c.status();
    REQUIRE(ok(finish(c.loop, a.rotate_data_key())));
    c.loop.run(interruption);
    CHECK_FALSE(finish(c.loop, a.status()).value().done.value());
    c.start("a", c.old_key);
    CHECK(c.status()["done"].as_bool());
    CHECK(c.status()["encrypting"] != before["encrypting"]);
    CHECK(c.store->revision() == pod->modified + 150 + 3);  // request, new key, finish
    for (const store::ItemPtr& item : items) {
      const store::ItemPtr after = c.store->get(item->key).value();
      CHECK(after->modified > pod->modified);
      CHECK(after->attributes == item->attributes);
      CHECK(after->value == R"({"kind":"Secret","metadata":{"name":"s","resourceVersion":")" +
                                std::to_string(after->modified) + R"("},"data":{}})");
    }
  }
}

TEST_CASE("encryption: overlapping rotations lose no key, however many there are") {
  Cluster c;
  Cluster::Server& a = c.start("a", c.old_key);
  Cluster::Server& b = c.start("b", c.old_key);
  store::EncryptorPtr writer = a.encryption.encryptor();
  std::map<std::string, std::string> by_key;
  for (int i = 0; i < 70; ++i) {
    for (auto* s : {&a, &b}) asio::co_spawn(c.loop.io, s->keys.rotate_data_key(), [](auto...) {});
    c.loop.run(1s);
    REQUIRE(ok(store::use_data_keys(writer, *c.store->get(store::kDataKeysKey).value())));
    const std::string value = writer->encrypt("k", "v");
    by_key[pki::encrypted_with(value).value()] = value;
  }
  CHECK(by_key.size() == 70);
  const store::EncryptorPtr restarted = c.unlock(c.old_key).value();
  for (const auto& [id, value] : by_key) CHECK(ok(restarted->decrypt("k", value)));
}

TEST_CASE("encryption: the old root key is needed until every server has the new one") {
  Cluster c;
  KeyRotation& a = c.start("a", c.old_key).keys;
  c.start("b", c.old_key);
  c.write_keys("a", c.both);
  REQUIRE(ok(finish(c.loop, a.reload())));
  const api::Value before = c.status();
  CHECK(before["waitingFor"] == api::Value::array({"b"}));
  CHECK(before["rootKeys"].items()[1]["needed"].as_bool());
  CHECK(ok(c.unlock(c.old_key)));
  CHECK(ok(c.unlock(c.new_key)));
  c.write_keys("a", c.new_key);
  CHECK(finish(c.loop, a.reload()).error().code == Code::conflict);
  SECTION("it gets the key") { c.write_keys("b", c.both); }
  SECTION("it restarts with the key") { c.start("b", c.both); }
  SECTION("it is removed") {
    c.servers.erase("b");
    c.members.names.erase("b");
  }
  const api::Value after = c.status();
  CHECK(after["done"].as_bool());
  CHECK(after["encrypting"] != before["encrypting"]);
  CHECK_FALSE(after["rootKeys"].items()[1]["needed"].as_bool());
  CHECK(c.unlock(c.old_key).error().reason == store::kUnreadableKeys);
  CHECK(ok(finish(c.loop, a.reload())));
  c.start("a", c.new_key.with(c.old_key));  // the replaced key is first again
  CHECK_FALSE(c.unlock(c.old_key).has_value());
}

TEST_CASE("encryption: only a server that had the next root key can cancel it") {
  Cluster c;
  KeyRotation& a = c.start("a", c.old_key).keys;
  KeyRotation& b = c.start("b", c.both).keys;
  REQUIRE(ok(finish(c.loop, a.reload())));
  CHECK(c.status().has("nextRootKey"));
  CHECK_FALSE(b.next_root_key().has_value());  // the user's keys are never sent
  c.write_keys("b", c.old_key);
  REQUIRE(ok(finish(c.loop, b.reload())));
  CHECK(c.status()["done"].as_bool());
  CHECK_FALSE(c.unlock(c.new_key).has_value());
}

TEST_CASE("encryption: any server can cancel a next root key that none has") {
  Cluster c;
  KeyRotation& a = c.start("a", c.old_key).keys;
  c.start("b", c.both);
  c.servers.erase("b");
  REQUIRE(ok(finish(c.loop, a.rotate_data_key())));
  SECTION("its server restarts without it") { c.start("b", c.old_key); }
  SECTION("its server is removed") { c.members.names.erase("b"); }
  const api::Value before = c.status();
  CHECK(before.has("nextRootKey"));
  REQUIRE(ok(finish(c.loop, a.reload())));
  CHECK(c.status()["done"].as_bool());
  CHECK(c.status()["encrypting"] != before["encrypting"]);
  CHECK(ok(c.unlock(c.old_key)));
}

TEST_CASE("encryption: a server that joins does not inherit the report of its name") {
  Cluster c;
  KeyRotation& a = c.start("a", c.old_key).keys;
  c.start("b", c.both);
  c.servers.erase("b");
  CHECK(finish(c.loop, a.prepare_join("b", {}, true)).error().code == Code::conflict);
  REQUIRE(ok(finish(c.loop, a.prepare_join("b", c.old_key.ids(), false))));
  c.write_keys("a", c.both);
  CHECK(c.status()["waitingFor"] == api::Value::array({"b"}));
}

TEST_CASE("encryption: a resource is encrypted everywhere while any server lists it") {
  Cluster c;
  c.start("a", c.old_key, {"none"});
  const std::string key = put(c.loop, *c.store, "/core/configmaps/a/b")->key;
  for (const bool listed : {true, false}) {
    const store::Revision before = c.store->revision();
    c.start("b", c.old_key, {listed ? "configmaps" : "none"});
    CHECK(c.unlock(c.old_key).value()->covers(key) == listed);
    CHECK(c.store->get(key).value()->modified > before);
  }
}

TEST_CASE("encryption: a snapshot needs its own root key, whatever its writer or reader knows") {
  Cluster c;
  c.start("a", c.old_key);
  put(c.loop, *c.store, "/core/secrets/a/b");
  const store::Page state = c.store->range({}).value();
  const Encryption& encryption = c.start("a", c.both).encryption;
  store::SnapshotOptions options{"", encryption.encryptor()};
  REQUIRE(ok(store::use_data_keys(options.encryptor, *c.store->get(store::kDataKeysKey).value())));
  const std::string path = c.directory.path + "/snapshot";
  REQUIRE(ok(store::save_items(path, state.items, state.revision, {}, options)));
  const auto load = [&] { return store::load_snapshot(path, options, [](const auto&) {}); };
  encryption.set_root_keys(c.old_key);
  CHECK(ok(load()));
  encryption.set_root_keys(c.new_key);
  CHECK(load().error().message.find(c.old_key.ids()[0]) != std::string::npos);
}

TEST_CASE("encryption: a database does not use a key that it failed to store") {
  Cluster c;
  Cluster::Server& a = c.start("a", c.old_key);
  const store::ItemPtr first = c.store->get(store::kDataKeysKey).value();
  REQUIRE(ok(finish(c.loop, a.keys.rotate_data_key())));
  c.loop.run(1s);
  store::SqliteOptions options;
  options.path = c.directory.path + "/state.db";
  std::unique_ptr<store::Log> log;
  const auto open = [&] {
    log.reset();
    options.encryptor = a.encryption.encryptor();
    log = store::open_sqlite_log(c.loop.env, options).value();
    return finish(c.loop, log->replay([](const auto&) {}));
  };
  const auto append = [&](const std::vector<store::ItemPtr>& items) {
    auto records = std::make_shared<std::vector<store::Record>>();
    for (const auto& item : items) records->emplace_back().item = item;
    return finish(c.loop, log->append(records));
  };
  REQUIRE(ok(open()));
  REQUIRE(ok(append({first})));
  const store::ItemPtr second = c.store->get(store::kDataKeysKey).value();
  REQUIRE_FALSE(append({second, second}).has_value());  // a duplicate revision
  REQUIRE(ok(append({put(c.loop, *c.store, "/core/secrets/a/b")})));
  REQUIRE(ok(finish(c.loop, log->close())));
  CHECK(ok(open()));
  CHECK(ok(finish(c.loop, log->close())));
}

}  // namespace encryption_test
