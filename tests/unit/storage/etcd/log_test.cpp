// Tests the log on an etcd that drops responses, rejects requests and compacts.
#include "codec.hpp"
#include "fake_etcd.hpp"

namespace log_test {

using namespace skiff;
using namespace skiff::etcd;
using namespace skiff::etcd::test;

namespace {

struct Fixture {
  Loop loop;
  FakeEtcd etcd{loop};
  std::vector<std::unique_ptr<Server>> servers;

  EtcdOptions options() const {
    EtcdOptions out = options_for(etcd.url());
    out.backoff = 5ms;
    out.request_timeout = 2s;
    return out;
  }
  Server& add() { return add(options()); }
  Server& add(EtcdOptions o) {
    servers.push_back(std::make_unique<Server>(loop, std::move(o)));
    return *servers.back();
  }
  void run(std::function<Task<void>()> body) { loop.run(all(std::move(body))); }
  Task<void> all(std::function<Task<void>()> body) {
    co_await body();
    for (const auto& server : servers) (void)co_await server->log->close();
    co_await etcd.stop();
  }
  Task<void> begin(Server* server) {
    const auto begun = co_await server->begin();
    REQUIRE(begun.has_value());
  }
  // Drops the response to a transaction, which is either applied or not.
  void lose(bool applied, std::function<void()> before_response = {}) {
    FakeEtcd::Fault fault;
    fault.applied = applied;
    fault.before_response = std::move(before_response);
    etcd.faults.push_back(std::move(fault));
  }
  void reject(int status, std::string body) {
    FakeEtcd::Fault fault;
    fault.applied = false;
    fault.responded = true;
    fault.status = status;
    fault.body = std::move(body);
    etcd.faults.push_back(std::move(fault));
  }
  // As another skiff server writes: an envelope, and `newest` in the same transaction.
  void write_as_other_server(const std::string& key, const std::string& value) {
    Codec codec("/skiff", nullptr);
    etcd.put(codec.keys.object(key), encode(codec.envelope(test::put(key, value))));
  }
};

constexpr const char* kFull =
    R"({"error":"etcdserver: mvcc: database space exceeded","message":"x","code":8})";

}  // namespace

TEST_CASE("a write with a lost response is recognized by its write ID") {
  Fixture fixture;
  Server& a = fixture.add();
  const std::vector<bool> cases = {true, false};
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(&a);
    store::Revision last = 0;
    for (const bool applied : cases) {
      const std::string key = applied ? "/x/done" : "/x/undone";
      const auto created = co_await a.write(put(key, "v", 0));
      REQUIRE(created.has_value());
      co_await a.mirror.reach(*created);
      CHECK(a.mirror.items[key]->modified == *created);
      fixture.lose(applied);
      const auto changed = co_await a.write(put(key, "w", *created));
      REQUIRE(changed.has_value());
      CHECK(*changed == *created + 1);  // once
      fixture.lose(applied);
      const auto without_keys = co_await a.write(put(key, "u"));
      REQUIRE(without_keys.has_value());
      CHECK(*without_keys == *created + 2);
      fixture.lose(applied);
      const auto gone = co_await a.write(erase(key, *without_keys));
      REQUIRE(gone.has_value());
      CHECK(*gone == *created + 3);
      last = *gone;
    }
    co_await a.mirror.reach(last);
    CHECK(a.mirror.delivered.size() == 8);
    CHECK(a.mirror.items.empty());
  };
  fixture.run(body);
}

TEST_CASE("a create with an unknown outcome does not restore a key that was deleted since") {
  Fixture fixture;
  Server& a = fixture.add();
  const std::string name = Codec("/skiff", nullptr).keys.object("/x/a");
  store::Op create = put("/x/a", "v", 0);
  FakeEtcd::Fault fault;
  fault.before_response = [&] { fixture.etcd.erase(name); };
  SECTION("the response is lost") {}
  SECTION("the write has no precondition") { create.expect.reset(); }
  SECTION("etcd reports a timeout") {
    fault.responded = true;
    fault.status = 503;
    fault.body = R"({"error":"etcdserver: request timed out","code":14})";
  }
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(&a);
    fixture.etcd.faults.push_back(fault);
    const auto created = co_await a.write(create);
    CHECK(fixture.etcd.value(name).empty());
    CHECK((!created && created.error().code == Code::unavailable));
  };
  fixture.run(body);
}

TEST_CASE("a lost response for a key changed since then reports an unknown outcome") {
  Fixture fixture;
  Server& a = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(&a);
    const auto created = co_await a.write(put("/x/a", "v", 0));
    fixture.lose(true, [&] { fixture.write_as_other_server("/x/a", "theirs"); });
    const auto put_over = co_await a.write(put("/x/a", "mine", *created));
    REQUIRE(put_over.has_error());
    CHECK(put_over.error().code == Code::unavailable);
    CHECK(put_over.error().message.find("not known whether the write was applied") !=
          std::string::npos);
    // The write was lost and another client wrote. The result is the same, because the two cases
    // are indistinguishable.
    fixture.lose(false, [&] { fixture.write_as_other_server("/x/a", "theirs again"); });
    const auto lost = co_await a.write(put("/x/a", "mine", fixture.etcd.revision()));
    CHECK(lost.error().code == Code::unavailable);
  };
  fixture.run(body);
}

TEST_CASE("a write without a response reports that it may have been applied") {
  Fixture fixture;
  Server& a = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(&a);
    for (int i = 0; i < 8; ++i) fixture.lose(false);
    const auto lost = co_await a.write(put("/x/a", "v", 0));
    REQUIRE(lost.has_error());
    CHECK(lost.error().code == Code::unavailable);
    CHECK(lost.error().message.find("not known whether the write was applied") !=
          std::string::npos);
    CHECK(lost.error().message.find('\n') == std::string::npos);
    fixture.etcd.faults.clear();
    const auto created = co_await a.write(put("/x/a", "v", 0));
    CHECK(created.has_value());
  };
  fixture.run(body);
}

TEST_CASE("the state is loaded in smaller pages if large ones do not arrive") {
  Fixture fixture;
  Server& a = fixture.add();
  Server& b = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(&a);
    fixture.write_as_other_server("/x/a", "v");
    fixture.etcd.max_page_keys = 2;
    co_await fixture.begin(&b);
    CHECK(b.mirror.items.contains("/x/a"));
  };
  fixture.run(body);
}

TEST_CASE("transient etcd errors are retried and permanent ones are not") {
  Fixture fixture;
  Server& a = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(&a);
    const auto created = co_await a.write(put("/x/a", "v", 0));
    fixture.reject(503, R"({"error":"etcdserver: no leader","code":14})");
    fixture.reject(503, R"({"error":"etcdserver: request timed out","code":14})");
    const auto updated = co_await a.write(put("/x/a", "w", created.value()));
    CHECK(updated.has_value());
    metrics::Registry& metrics = fixture.loop.metrics;
    const auto failures = [&] {
      return metrics.counter("skiff_etcd_failures_total", "", {"request"}, {"txn"}).value();
    };
    CHECK(failures() == 2);
    const int before = fixture.etcd.asked["/v3/kv/txn"];
    fixture.reject(429, kFull);
    const auto full = co_await a.write(put("/x/b", "v", 0));
    REQUIRE(full.has_error());
    CHECK(full.error().code == Code::unavailable);
    CHECK(full.error().message.find("etcd's database is full") != std::string::npos);
    CHECK(full.error().message.find("not known") == std::string::npos);
    CHECK(fixture.etcd.asked["/v3/kv/txn"] == before + 1);
    CHECK(metrics.gauge("skiff_etcd_full", "").value() == 1);
    CHECK(a.log->leader_role() == store::LeaderRole::follower);
    const auto again = co_await a.write(put("/x/b", "v", 0));
    CHECK(again.has_value());
    CHECK(metrics.gauge("skiff_etcd_full", "").value() == 0);
    CHECK(failures() == 3);
  };
  fixture.run(body);
}

TEST_CASE("restoring snapshots and appending records are unsupported with etcd") {
  Fixture fixture;
  Server& a = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(&a);
    const auto created = co_await a.write(put("/x/a", "v", 0));
    const int before = fixture.etcd.asked["/v3/kv/txn"];
    store::Recovered at;
    at.revision = 100;
    std::vector<store::Record> state;
    const auto replaced = co_await a.log->replace(at, std::move(state));
    REQUIRE(replaced.has_error());
    CHECK(replaced.error().code == Code::bad_request);
    CHECK(replaced.error().message.find("etcdctl snapshot") != std::string::npos);
    const auto appended = co_await a.log->append(nullptr);
    CHECK(appended.error().code == Code::internal);
    CHECK(fixture.etcd.asked["/v3/kv/txn"] == before);
    CHECK(fixture.etcd.revision() == *created);
  };
  fixture.run(body);
}

TEST_CASE("a key prefix belongs to one cluster") {
  Fixture fixture;
  EtcdOptions ours = fixture.options();
  ours.cluster = "aaaa";
  EtcdOptions theirs = fixture.options();
  theirs.cluster = "bbbb";
  EtcdOptions newer = fixture.options();
  newer.prefix = "/newer";
  Server& a = fixture.add(ours);
  Server& b = fixture.add(ours);
  Server& c = fixture.add(theirs);
  Server& d = fixture.add(newer);
  auto body = [&]() -> Task<void> {
    const auto none = co_await read_cluster_id(fixture.loop.env, ours);
    CHECK(none.value().empty());
    co_await fixture.begin(&a);
    co_await fixture.begin(&b);
    const auto first = co_await read_cluster_id(fixture.loop.env, theirs);
    CHECK(first.value() == "aaaa");
    const store::Revision before = fixture.etcd.revision();
    const auto refused = co_await c.begin();
    REQUIRE(refused.has_error());
    CHECK(refused.error().code == Code::conflict);
    CHECK(refused.error().message.find("belongs to another cluster") != std::string::npos);
    CHECK(fixture.etcd.revision() == before);
    fixture.etcd.put("/newer/format", "2");
    const auto old = co_await d.begin();
    CHECK(old.error().code == Code::invalid);
    CHECK(fixture.etcd.value("/newer/format") == "2");
  };
  fixture.run(body);
}

TEST_CASE("broken watches resume, and compacted state is reloaded") {
  Fixture fixture;
  Server& a = fixture.add();
  Server& b = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(&a);
    co_await fixture.begin(&b);
    std::vector<store::Revision> created;
    for (int i = 0; i < 12; ++i) {
      if (i % 4 == 1) fixture.etcd.break_watches();
      const auto done = co_await a.write(put("/x/" + std::to_string(i), "v", 0));
      if (done) created.push_back(*done);
      REQUIRE(done.has_value());
    }
    co_await b.mirror.reach(created.back());
    std::vector<store::Revision> notified;
    for (const store::Record& record : b.mirror.delivered)
      notified.push_back(record.item->modified);
    CHECK(notified == created);
    CHECK(b.mirror.replaced == 0);
    fixture.etcd.down = true;
    fixture.etcd.break_watches();
    while (b.log->leader_role() != store::LeaderRole::none) co_await b.mirror.changed.wait();
    fixture.write_as_other_server("/x/missed", "v");
    fixture.etcd.compact(fixture.etcd.revision() + 1);
    fixture.etcd.put("/elsewhere", "");
    fixture.etcd.put("/elsewhere", "");
    fixture.etcd.down = false;
    while (b.mirror.replaced == 0) co_await b.mirror.changed.wait();
    CHECK(b.mirror.items.contains("/x/missed"));
    CHECK(b.mirror.items.size() == 13);
    while (b.log->leader_role() != store::LeaderRole::follower) co_await b.mirror.changed.wait();
    const auto done = co_await b.write(put("/x/after", "v", 0));
    REQUIRE(done.has_value());
    co_await b.mirror.reach(*done);
  };
  fixture.run(body);
}

TEST_CASE("external changes to skiff's keys are adopted") {
  Fixture fixture;
  Server& a = fixture.add();
  auto body = [&]() -> Task<void> {
    co_await fixture.begin(&a);
    const auto created = co_await a.write(put("/x/a", "v", 0));
    co_await a.mirror.reach(*created);
    fixture.etcd.erase("/skiff/objects/x/a");  // etcdctl del
    while (a.mirror.replaced == 0) co_await a.mirror.changed.wait();
    CHECK(a.mirror.items.empty());
  };
  fixture.run(body);
}

TEST_CASE("a wiped etcd is detected even after new writes") {
  Fixture fixture;
  Server& a = fixture.add();
  const auto fill = [&](int times) {
    fixture.etcd.wipe();
    for (int i = 0; i < times; ++i) fixture.etcd.put("/skiff/instance", "another");
  };
  const int fillings[] = {0, 100};
  auto body = [&]() -> Task<void> {
    for (const int times : fillings) {
      Server& server = times == 0 ? a : fixture.add();
      co_await fixture.begin(&server);
      const auto created = co_await server.write(put("/x/a", "v"));
      REQUIRE(created.has_value());
      co_await server.mirror.reach(*created);
      fixture.etcd.down = true;
      fill(times);
      while (server.log->leader_role() != store::LeaderRole::none) {
        co_await server.mirror.changed.wait();
      }
      fixture.etcd.down = false;
      for (bool notified = false; !notified;) {
        const auto refused = co_await server.write(put("/x/a", "w"));
        REQUIRE(refused.has_error());
        notified = refused.error().message.find("restart skiff") != std::string::npos;
        co_await fixture.loop.clock.sleep_for(5ms);
      }
      CHECK(server.mirror.items["/x/a"]->value == "v");
      fill(200);  // it stays so
      for (int i = 0; i < 10; ++i) co_await fixture.loop.clock.sleep_for(5ms);
      CHECK(server.log->leader_role() == store::LeaderRole::none);
      CHECK(server.mirror.replaced == 0);
      fixture.etcd.wipe();
    }
  };
  fixture.run(body);
}

TEST_CASE("a candidate gives up its lease if it does not learn whether it has won") {
  Fixture fixture;
  auto election = open_election(fixture.loop.env, fixture.options(), "one", "about");
  REQUIRE(election.has_value());
  auto campaign = [&]() -> Task<void> { (void)co_await (*election)->campaign(); };
  auto body = [&]() -> Task<void> {
    fixture.lose(true);
    TaskGroup group(fixture.loop.env.executor);
    group.spawn("candidate", campaign());
    while (fixture.etcd.asked["/v3/kv/txn"] < 2) co_await fixture.loop.clock.sleep_for(5ms);
    CHECK(fixture.etcd.asked["/v3/lease/revoke"] == 1);
    CHECK(fixture.etcd.asked["/v3/lease/grant"] == 2);
    group.cancel();
    co_await group.join();
    co_await (*election)->close();
  };
  fixture.run(body);
}

TEST_CASE("the leader can be cancelled") {
  Fixture fixture;
  auto election = open_election(fixture.loop.env, fixture.options(), "one", "about");
  REQUIRE(election.has_value());
  bool is_leader = false;
  auto lead = [&]() -> Task<void> {
    const auto won = co_await (*election)->campaign();
    is_leader = won.has_value();
    co_await (*election)->lost();
  };
  auto body = [&]() -> Task<void> {
    TaskGroup group(fixture.loop.env.executor);
    group.spawn("leader", lead());
    while (!is_leader) co_await fixture.loop.clock.sleep_for(5ms);
    const auto all = co_await (*election)->candidates();
    REQUIRE(all.has_value());
    REQUIRE(all->size() == 1);
    CHECK((*all)[0].name == "one");
    CHECK((*all)[0].metadata == "about");
    CHECK((*all)[0].is_leader);
    group.cancel();
    co_await group.join();  // cancellable although campaign() joined tasks of its own
    co_await (*election)->close();
    CHECK_FALSE((*election)->is_leader());
  };
  fixture.run(body);
}

}  // namespace log_test
