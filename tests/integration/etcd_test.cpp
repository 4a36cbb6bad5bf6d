// Tests the log on a real etcd.
#include <filesystem>

#include "etcd_fixture.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "support/transactions.hpp"

using namespace skiff;
using namespace skiff::etcd;
using namespace skiff::etcd::test;

TEST_CASE("two servers see each other's writes") {
  EtcdFixture fixture;
  Server& a = fixture.add();
  Server& b = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(a);
    co_await fixture.begin(b);
    CHECK(a.log->leader_role() == store::LeaderRole::follower);
    store::Op first = put("/core/pods/x/a", R"({"v":""})", 0);
    first.revision_slot = 6;
    first.attributes = {{"spec.nodeName", "n1"}};
    first.author = std::make_shared<const std::string>("alice/kubectl");
    const auto created = co_await a.write(first);
    REQUIRE(created.has_value());
    const auto r1 = co_await b.write(first);
    CHECK(r1.error().code == Code::already_exists);
    const auto r2 = co_await b.write(put("/core/pods/x/a", "2", 1));
    CHECK(r2.error().code == Code::conflict);
    const auto r3 = co_await b.write(put("/core/pods/x/b", "2", 7));
    CHECK(r3.error().code == Code::not_found);
    const auto r4 = co_await b.write(erase("/core/pods/x/b"));
    CHECK(r4.error().code == Code::not_found);
    const auto r5 = co_await b.write(erase("/core/pods/x/a", 1));
    CHECK(r5.error().code == Code::conflict);
    const auto r6 = co_await b.write(erase("/core/pods/x/a", 0));
    CHECK(r6.error().code == Code::already_exists);
    const auto changed = co_await b.write(put("/core/pods/x/a", "second", *created));
    REQUIRE(changed.has_value());
    const auto blind = co_await a.write(put("/core/pods/x/a", "third"));
    REQUIRE(blind.has_value());
    store::Op last = erase("/core/pods/x/a", *blind);
    last.value = "gone at ";
    last.revision_slot = 8;
    const auto gone = co_await b.write(last);
    REQUIRE(gone.has_value());
    const auto r7 = co_await a.log->barrier();
    CHECK(r7.value() == *gone);
    co_await a.mirror.reach(*gone);
    co_await b.mirror.reach(*gone);
    for (const Server* server : {&a, &b}) {
      const auto& notified = server->mirror.delivered;
      REQUIRE(notified.size() == 4);
      CHECK(notified[0].item->value == R"({"v":")" + std::to_string(*created) + R"("})");
      CHECK(notified[0].item->attributes == first.attributes);
      CHECK(*notified[0].author == "alice/kubectl");
      CHECK(notified[0].previous == 0);
      CHECK(notified[2].previous == *changed);
      CHECK(notified[2].item->created == *created);
      CHECK(notified[3].erase);
      CHECK(notified[3].item->value == "gone at " + std::to_string(*gone));
      CHECK(notified[3].item->created == *created);
      CHECK(notified[3].item->modified == *gone);
      CHECK(notified[3].previous == *blind);
      CHECK(server->mirror.items.empty());
    }
    auto notified =
        co_await a.log->history(store::Range::key("/core/pods/x/a"), *created - 1, *gone, 0);
    REQUIRE(notified.has_value());
    CHECK(notified->size() == 4);
    notified = co_await a.log->history(store::Range::key("/core/pods/x/a"), *created, *blind, 0);
    REQUIRE(notified.has_value());
    REQUIRE(notified->size() == 2);
    CHECK((*notified)[0].item->value == "second");
    auto state = co_await a.log->state(store::Range::prefix("/core/"), *changed, 0);
    REQUIRE(state.has_value());
    REQUIRE(state->size() == 1);
    CHECK((*state)[0].item->value == "second");
  };
  fixture.run(body);
}

TEST_CASE("concurrent increments from two servers are not lost") {
  EtcdFixture fixture;
  Server& a = fixture.add();
  Server& b = fixture.add();
  auto raise = [](Server* server, int times) -> Task<void> {
    while (times > 0) {
      const store::ItemPtr now = server->mirror.items["/n"];
      const int next = now ? std::stoi(now->value) + 1 : 1;
      store::Op op = put("/n", std::to_string(next), now ? now->modified : 0);
      const auto done = co_await server->write(op);
      if (done) --times;
      const auto newest = co_await server->log->barrier();
      REQUIRE(newest.has_value());
      co_await server->mirror.reach(*newest);
    }
  };
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(a);
    co_await fixture.begin(b);
    TaskGroup group(fixture.loop.env.executor);
    group.spawn("a", raise(&a, 40));
    group.spawn("b", raise(&b, 40));
    co_await group.join();
    const auto newest = co_await a.log->barrier();
    co_await a.mirror.reach(*newest);
    CHECK(a.mirror.items["/n"]->value == "80");
  };
  fixture.run(body);
}

TEST_CASE("a watch resumes without gaps or duplicates after etcd restarts") {
  EtcdFixture fixture;
  Server& a = fixture.add();
  Server& b = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(a);
    co_await fixture.begin(b);
    std::vector<store::Revision> acknowledged;
    for (int round = 0; round < 3; ++round) {
      for (int i = 0; i < 20; ++i) {
        const auto done = co_await a.write(put("/k" + std::to_string(i), std::to_string(round)));
        REQUIRE(done.has_value());
        acknowledged.push_back(*done);
      }
      fixture.etcd.kill();
      while (a.log->leader_role() != store::LeaderRole::none) co_await a.mirror.changed.wait();
      const auto refused = co_await a.write(put("/x", "y"));
      CHECK(refused.error().code == Code::unavailable);
      CHECK(refused.error().message.find("nothing was sent") != std::string::npos);
      const auto r12 = co_await a.log->barrier();
      CHECK(r12.error().code == Code::unavailable);
      fixture.etcd.start();
      while (a.log->leader_role() != store::LeaderRole::follower) co_await a.mirror.changed.wait();
    }
    const auto newest = co_await b.log->barrier();
    if (newest) co_await b.mirror.reach(*newest);
    co_await b.mirror.reach(acknowledged.back());
    std::vector<store::Revision> notified;
    for (const store::Record& record : b.mirror.delivered)
      notified.push_back(record.item->modified);
    CHECK(notified == acknowledged);
    CHECK(b.mirror.replaced == 0);
  };
  fixture.run(body);
}

TEST_CASE("a server that misses a restore of etcd reloads its state") {
  namespace fs = std::filesystem;
  bool erase = false;
  SECTION("its newest record is a write") {}
  SECTION("its newest record is a deletion") { erase = true; }
  EtcdFixture fixture;
  EtcdProcess restored;  // on another port, until it has passed the revision of `absent`
  const std::string data = fixture.etcd.directory() + "/data",
                    backup = restored.directory() + "/data";
  Server& absent = fixture.add();
  Server& restarted = fixture.add(options_for(restored.url()));
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(absent);
    auto written = co_await absent.write(put("/kept", "1"));
    REQUIRE(written.has_value());
    fs::copy(data, backup, fs::copy_options::recursive);
    store::Op lost = put(erase ? "/kept" : "/lost", "2");
    if (erase) lost.type = store::Op::Type::erase;
    written = co_await absent.write(lost);
    co_await absent.mirror.reach(written.value());
    fixture.etcd.kill();
    restored.start();
    co_await fixture.begin(restarted);
    for (int i = 0; i < 3; ++i) written = co_await restarted.write(put("/new", "3"));
    restored.kill();
    fs::remove_all(data);
    fs::rename(backup, data);
    fixture.etcd.start();
    co_await absent.mirror.reach(written.value());
    CHECK(absent.mirror.replaced == 1);
    CHECK(absent.mirror.items.contains("/kept"));
    CHECK_FALSE(absent.mirror.items.contains("/lost"));
  };
  fixture.run(body);
}

TEST_CASE("requests leave a member that accepts connections but does not respond") {
  EtcdFixture fixture;
  EtcdProcess silent;
  silent.start();
  Server& probe = fixture.add(options_for(silent.url()));
  Server& direct = fixture.add();
  EtcdOptions both = fixture.options();
  both.endpoints = {silent.url(), fixture.etcd.url()};
  both.request_timeout = 1h;  // so no timeout is the reason for leaving
  Server& a = fixture.add(both);
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(probe);
    co_await fixture.begin(direct);
    silent.pause();
    const auto begun = co_await a.begin();
    REQUIRE(begun.has_value());
    const auto written = co_await a.write(put("/a", "1"));
    co_await a.mirror.reach(written.value());
    CHECK(a.mirror.items.contains("/a"));
  };
  fixture.run(body);
}

TEST_CASE("values up to etcd's limit") {
  EtcdFixture fixture;
  Server& a = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(a);
    std::string large(1'400'000, 'v');
    store::Revision newest = 0;
    for (int i = 0; i < 12; ++i) {
      const auto done = co_await a.write(put("/big" + std::to_string(i), large, 0));
      REQUIRE(done.has_value());
      newest = *done;
    }
    co_await a.mirror.reach(newest);
    CHECK(a.mirror.items["/big3"]->value == large);
    for (const std::size_t size : {1'600'000U, 2'900'000U}) {
      const auto refused = co_await a.write(put("/more", std::string(size, 'v'), 0));
      REQUIRE(refused.has_error());
      CHECK(refused.error().code == Code::too_large);
      CHECK(refused.error().message.find("--max-request-bytes") != std::string::npos);
    }
    auto notified = co_await a.log->history(store::Range::prefix("/big"), 2, newest, 0);
    REQUIRE(notified.has_value());
    CHECK(notified->size() == 12);
    Server& again = fixture.add();
    const auto loaded = co_await again.begin();
    if (!loaded) FAIL(loaded.error().message);
    CHECK(again.mirror.items.size() == 12);
  };
  fixture.run(body);
}

TEST_CASE("a server that falls behind compaction reloads the state") {
  EtcdFixture fixture;
  Server& a = fixture.add();
  EtcdOptions slow = fixture.options();
  slow.history = 2s;
  Server& b = fixture.add(slow);
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(a);
    store::Revision newest = 0;
    for (int i = 0; i < 10; ++i) {
      newest = (co_await a.write(put("/k", std::to_string(i)))).value();
    }
    const auto r18 = co_await a.log->compact(newest - 2);
    REQUIRE(r18.has_value());
    CHECK(a.log->compacted() == newest - 2);
    const auto old = co_await a.log->history(store::Range::key("/k"), newest - 5, newest, 0);
    CHECK(old.error().code == Code::expired);
    const auto kept = co_await a.log->history(store::Range::key("/k"), newest - 2, newest, 0);
    REQUIRE(kept.has_value());
    CHECK(kept->size() == 2);
    const store::Range all;
    const auto r19 = co_await a.log->state(all, newest - 5, 0);
    CHECK(r19.error().code == Code::expired);
    co_await fixture.begin(b);
    CHECK(b.log->compacted() == newest - 2);
    for (int i = 0; i < 400 && b.log->compacted() < newest; ++i) {
      newest = (co_await a.write(put("/k", "again"))).value();
      co_await fixture.loop.clock.sleep_for(20ms);
    }
    CHECK(b.log->compacted() > a.log->compacted());
  };
  fixture.run(body);
}

TEST_CASE("unreachable and invalid etcd endpoints") {
  EtcdFixture fixture;
  Server& ready = fixture.add();
  EtcdOptions one_dead = fixture.options();
  one_dead.endpoints.insert(one_dead.endpoints.begin(), "http://127.0.0.1:1");
  Server& a = fixture.add(one_dead);
  EtcdOptions dead = fixture.options();
  dead.endpoints = {"http://127.0.0.1:1"};
  Server& b = fixture.add(dead);
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(ready);
    const auto r22 = co_await a.begin();
    REQUIRE(r22.has_value());
    const auto done = co_await a.write(put("/a", "b", 0));
    INFO((done ? std::string() : done.error().message));
    CHECK(done.has_value());
    const auto refused = co_await b.begin();
    REQUIRE(refused.has_error());
    CHECK(refused.error().code == Code::unavailable);
    CHECK(refused.error().message.find("127.0.0.1:1") != std::string::npos);
    CHECK(refused.error().message.find('\n') == std::string::npos);
  };
  fixture.run(body);
}

TEST_CASE("leader election fails over to another server") {
  EtcdFixture fixture;
  Server& ready = fixture.add();
  auto first = open_election(fixture.loop.env, fixture.options(), "one", "at home");
  auto second = open_election(fixture.loop.env, fixture.options(), "two");
  REQUIRE(first.has_value());
  REQUIRE(second.has_value());
  bool won = false;
  auto stand = [](Election* election, bool* out) -> Task<void> {
    *out = (co_await election->campaign()).has_value();
  };
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(ready);
    const auto r26 = co_await (*first)->campaign();
    REQUIRE(r26.has_value());
    CHECK((*first)->is_leader());
    TaskGroup group(fixture.loop.env.executor);
    group.spawn("second", stand(second->get(), &won));
    co_await fixture.loop.clock.sleep_for(2 * fixture.options().lease);  // it is kept alive
    CHECK_FALSE(won);
    CHECK((*first)->is_leader());
    CHECK((*second)->leader() == "one");
    const auto both = co_await (*second)->candidates();
    REQUIRE(both.has_value());
    REQUIRE(both->size() == 2);
    CHECK((*both)[0].name == "one");
    CHECK((*both)[0].metadata == "at home");
    CHECK((*both)[0].is_leader);
    CHECK_FALSE((*both)[1].is_leader);
    co_await (*first)->close();
    CHECK_FALSE((*first)->is_leader());
    co_await group.join();
    const auto one = co_await (*second)->candidates();
    REQUIRE(one.has_value());
    CHECK(one->size() == 1);
    CHECK(won);
    CHECK((*second)->is_leader());
    fixture.etcd.kill();
    co_await (*second)->lost();
    CHECK_FALSE((*second)->is_leader());
    co_await (*second)->close();
  };
  fixture.run(body);
}

TEST_CASE("after an outage of etcd, the former leader does not wait for its old lease") {
  EtcdFixture fixture;
  Server& ready = fixture.add();
  metrics::Registry registry;
  Env env = fixture.loop.env;
  env.metrics = &registry;
  auto election = open_election(env, fixture.options(), "one");
  REQUIRE(election.has_value());
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(ready);
    const auto first = co_await (*election)->campaign();
    REQUIRE(first.has_value());
    const store::Revision first_term = (*election)->term();
    fixture.etcd.kill();
    co_await (*election)->lost();
    fixture.etcd.start();
    const auto second = co_await (*election)->campaign();
    CHECK(second.has_value());
    CHECK((*election)->term() > first_term);
    co_await (*election)->close();
  };
  fixture.run(body);
  // A candidate waits by watching the leader's key.
  CHECK(registry.counter("skiff_etcd_requests_total", "", {"request"}, {"watch"}).value() == 0);
}

TEST_CASE("guards and the election term are checked with the write") {
  EtcdFixture fixture;
  Server& a = fixture.add();
  auto election = open_election(fixture.loop.env, fixture.options(), "one");
  REQUIRE(election.has_value());
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(a);
    const auto parent = co_await a.write(put("/parent", "1"));
    const auto elected = co_await (*election)->campaign();
    REQUIRE(elected.has_value());
    store::Op op = put("/child", "x");
    op.guards = {{store::Range::key("/parent"), parent.value()}, {store::Range::prefix("/q/"), 0}};
    op.election_term = (*election)->term();
    const auto allowed = co_await a.write(op);
    CHECK(allowed.has_value());

    (co_await a.write(put("/q/one", ""))).value();
    const auto not_empty = co_await a.write(op);
    CHECK(not_empty.error().code == Code::conflict);
    op.guards.pop_back();
    (co_await a.write(erase("/parent"))).value();
    const auto erased = co_await a.write(op);
    CHECK(erased.error().code == Code::conflict);

    op.guards.clear();
    co_await (*election)->close();
    const auto deposed = co_await a.write(op);
    CHECK(deposed.error().code == Code::unavailable);
    const auto newest = co_await a.log->barrier();
    co_await a.mirror.reach(newest.value());
    CHECK(a.mirror.items.at("/child")->modified == allowed.value());
  };
  fixture.run(body);
}

TEST_CASE("transactions over several keys") {
  EtcdFixture fixture;
  Server& reader = fixture.add();
  const Env env = fixture.loop.env;
  const auto open = [&] {
    return store::Store::open(env, open_etcd_log(env, fixture.options()).value(), {});
  };
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(reader);
    const auto one = (co_await open()).value(), other = (co_await open()).value();
    const store::Revision start = one->revision();
    co_await skiff::test::check_transactions(one.get(), other.get());
    co_await skiff::test::check_concurrent_increments(one.get(), other.get());
    const auto first = co_await reader.log->history({}, start, one->revision(), 1);
    CHECK(first.value().size() == 3);
    (co_await one->close()).value();
    (co_await other->close()).value();
  };
  fixture.run(body);
}

TEST_CASE("etcd authentication with user name and password") {
  EtcdFixture fixture;
  EtcdOptions named = fixture.options();
  named.user = "root";
  named.password = "secret";
  EtcdOptions mistaken = named;
  mistaken.password = "guess";
  Server& ready = fixture.add(named);  // credentials work while authentication is disabled
  Server& right = fixture.add(named);
  Server& wrong = fixture.add(mistaken);
  Server& nobody = fixture.add();
  http::Client client(fixture.loop.env);
  auto ask = [](http::Client* client, std::string url, std::string body) -> Task<void> {
    http::ClientRequest request;
    request.method = http::Method::post;
    request.url = std::move(url);
    request.body = std::move(body);
    const auto response = co_await client->request(std::move(request));
    REQUIRE(response.has_value());
    REQUIRE(response->status == 200);
  };
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(ready);
    const std::string url = fixture.etcd.url() + "/v3/auth/";
    co_await ask(&client, url + "user/add", R"({"name":"root","password":"secret"})");
    co_await ask(&client, url + "role/add", R"({"name":"root"})");
    co_await ask(&client, url + "user/grant", R"({"user":"root","role":"root"})");
    co_await ask(&client, url + "enable", "{}");
    const auto r28 = co_await right.begin();
    REQUIRE(r28.has_value());
    const auto done = co_await right.write(put("/a", "b", 0));
    REQUIRE(done.has_value());
    co_await right.mirror.reach(*done);
    for (Server* server : {&wrong, &nobody}) {
      const auto refused = co_await server->begin();
      REQUIRE(refused.has_error());
      CHECK(refused.error().code == Code::unauthorized);
      CHECK(refused.error().message.find('\n') == std::string::npos);
      CHECK(refused.error().message.find("secret") == std::string::npos);
      CHECK(refused.error().message.find("guess") == std::string::npos);
    }
  };
  fixture.run(body);
}

TEST_CASE("a write that overtakes the watch uses the newest data keys") {
  // Stores the record of the keys instead of the value.
  struct ShowKeys final : store::DataKeyEncryptor {
    explicit ShowKeys(std::string_view record) : keys(record) {}
    bool covers(std::string_view key) const override { return key != store::kDataKeysKey; }
    std::string encrypt(std::string_view, std::string_view) const override { return keys; }
    Result<std::string> decrypt(std::string_view, std::string_view value) const override {
      return std::string(value);
    }
    Result<store::EncryptorPtr> with_keys(std::string_view record) const override {
      return store::EncryptorPtr(std::make_shared<ShowKeys>(record));
    }
    store::EncryptorPtr without_keys() const override { return std::make_shared<ShowKeys>(""); }
    Result<std::string> create_keys(std::string_view) const override { return keys; }
    std::string keys;
  };
  EtcdFixture fixture;
  EtcdOptions options = fixture.options();
  options.encryptor = std::make_shared<ShowKeys>("");
  Server& a = fixture.add(options);
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(a);
    const std::string name(store::kDataKeysKey);
    store::Revision revision = 0;
    for (int i = 0; i < 10; ++i) {
      // They are encoded together, and sent on separate connections.
      std::vector<store::Op> ops(1, put(name, std::to_string(i), revision));
      if (i > 0) ops.push_back(put("/secret/" + std::to_string(i), "value", 0));
      const auto results = co_await a.log->forward(std::move(ops));
      revision = results.front().value();
      const store::Revision last = std::max(revision, results.back().value());
      co_await a.mirror.reach(last);
    }
    std::string newest;
    for (const store::Record& record : a.mirror.delivered) {
      if (record.item->key == name) newest = record.item->value;
      CHECK(record.item->value == newest);
    }
  };
  fixture.run(body);
}
