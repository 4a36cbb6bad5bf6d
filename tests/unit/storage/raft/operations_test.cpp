// Slow and failing disks, and membership changes that would destroy the quorum.
#include <catch2/generators/catch_generators.hpp>

#include "cluster.hpp"

namespace skiff::raft::test::operations_test {
namespace {

RaftStatus status_at(Cluster& c, Id id) { return c.nodes[id].log->status(); }

// Keeps the followers' disks busy, so that they answer no heartbeat in between.
Task<void> write_continuously(Cluster* c, Id at) {
  for (;;) {
    std::vector<Op> ops(1);
    ops[0].key = "load";
    c->links.group.spawn("write", [](FakeListener* listener, std::vector<Op> o) -> Task<void> {
      co_await listener->commit_forwarded(std::move(o));
    }(c->nodes[at].listener.get(), std::move(ops)));
    co_await c->loop.clock.sleep_for(50ms);
  }
}

TEST_CASE("servers with slow disks elect a leader, keep it and replace it", "[raft]") {
  const Duration latency = std::chrono::milliseconds(GENERATE(300, 500, 1000, 3000));
  const std::set<Id> slow = GENERATE(std::set<Id>{1, 2, 3}, std::set<Id>{2, 3}, std::set<Id>{3});
  CAPTURE(latency, slow);
  Cluster c;
  c.make(3);
  for (const Id id : {1U, 2U, 3U}) c.crash(id);
  for (const Id id : slow) c.nodes[id].disk->latency = latency;
  for (const Id id : {1U, 2U, 3U}) REQUIRE(c.start(id, Start::join).has_value());
  const Id first = c.wait_leader(2s + 12 * latency);
  REQUIRE(first != 0);
  const Term term = status_at(c, first).term;

  TaskGroup load(c.loop.io.get_executor());
  load.spawn("load", write_continuously(&c, first));
  c.loop.run(30s);
  load.cancel();
  c.loop.run(4 * latency);
  CHECK(c.put(first, "a", "1").has_value());
  CHECK(status_at(c, first).term == term);

  c.crash(first);
  const Id second = c.wait_leader(2s + 12 * latency);
  REQUIRE(second != 0);
  CHECK(c.put(second, "a", "2").has_value());
}

TEST_CASE("a cluster continues when its disks become slow", "[raft]") {
  Cluster c;
  c.make(3);
  for (auto& [id, node] : c.nodes) node.disk->latency = 1s;
  (void)c.put(1, "a", "1");  // may coincide with one election
  const Id leader = c.wait_leader(20s);
  REQUIRE(leader != 0);
  for (int i = 0; i < 20; ++i) REQUIRE(c.put(leader, "a", "2").has_value());
}

TEST_CASE("a leader that cannot use its disk reports that and resigns", "[raft]") {
  Cluster c;
  c.apply_bytes = 1000;
  c.make(3);
  SECTION("the log does not respond") { c.nodes[1].disk->latency = 40s; }
  SECTION("the database is full") { c.nodes[1].disk->database_full = true; }
  for (int i = 0; i < 9; ++i) REQUIRE(c.put(1, "a", std::string(800, 'x')).has_value());
  c.loop.run(15s);
  CHECK_FALSE(status_at(c, 1).failure.empty());
  const Id leader = c.leader();
  REQUIRE(leader > 1);
  CHECK(c.put(leader, "a", "2").has_value());

  c.nodes[1].disk->latency = 1ms;
  c.nodes[1].disk->database_full = false;
  c.loop.run(40s);
  CHECK(status_at(c, 1).failure.empty());
  CHECK(c.nodes[1].listener->values["a"] == "2");
}

TEST_CASE("a failed database write is retried without further writes", "[raft]") {
  Cluster c;
  c.make(1);
  REQUIRE(c.put(1, "a", "1").has_value());
  c.nodes[1].disk->database_full = true;
  REQUIRE_FALSE(c.wait(c.nodes[1].log->sync()).has_value());
  CHECK_FALSE(status_at(c, 1).failure.empty());
  c.nodes[1].disk->database_full = false;
  c.loop.run(5s);
  CHECK(status_at(c, 1).failure.empty());
}

TEST_CASE("a removal that would destroy the quorum is refused", "[raft]") {
  Cluster c;
  c.make(3);
  // Each happens immediately before the request, when server 2 still looks healthy.
  SECTION("another server has crashed") { c.crash(2); }
  SECTION("its disk is full") { c.nodes[2].disk->full = true; }
  SECTION("its answers are lost") { c.links.cut.insert({2, 1}); }
  for (const auto& [asked, removed] : {std::pair<Id, Id>{1, 3}, {3, 3}, {1, 1}, {3, 1}}) {
    CAPTURE(asked, removed);
    const Result<void> refused = c.wait(c.nodes[asked].log->remove(removed));
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().code == Code::invalid);
    CHECK(refused.error().message.find(Cluster::address(2)) != std::string::npos);
    CHECK(status_at(c, 1).servers.size() == 3);
    CHECK(c.put(1, "a", "1").has_value());
  }
  CHECK(c.wait(c.nodes[1].log->remove(2)).has_value());
  CHECK(c.wait(c.nodes[1].log->remove(3)).has_value());
  CHECK(c.put(1, "a", "2").has_value());
}

TEST_CASE("five servers of which two have failed can only lose those", "[raft]") {
  Cluster c;
  c.make(5);
  c.crash(4);
  c.crash(5);
  CHECK_FALSE(c.wait(c.nodes[1].log->remove(3)).has_value());
  CHECK(c.wait(c.nodes[1].log->remove(5)).has_value());
  CHECK(c.wait(c.nodes[1].log->remove(3)).has_value());
  CHECK_FALSE(c.wait(c.nodes[1].log->remove(2)).has_value());
  CHECK(c.put(1, "a", "1").has_value());
}

TEST_CASE("a standby that has just failed does not become the second voter", "[raft]") {
  Cluster c;
  c.make(1);
  REQUIRE(c.start(2, Start::join).has_value());
  REQUIRE(c.wait(c.nodes[1].log->add({2, Cluster::address(2), Role::standby})).has_value());
  c.loop.run(2s);
  c.crash(2);
  CHECK_FALSE(c.wait(c.nodes[1].log->promote(2)).has_value());
  CHECK(c.put(1, "a", "1").has_value());
}

TEST_CASE("a database is repaired unless the log continues from it", "[raft]") {
  Cluster c;
  c.retain_bytes = 2000;
  c.apply_bytes = 500;
  c.make(3);
  const auto write = [&](int count) {
    for (int i = 0; i < count; ++i) {
      REQUIRE(c.put(1, "k" + std::to_string(i), std::string(200, 'x')).has_value());
    }
    c.loop.run(2s);
  };
  SECTION("the log was compacted") { write(40); }
  SECTION("the log began with a snapshot from the leader") {
    c.stop(3);
    c.loop.run(11s);  // the leader no longer retains entries for it
    write(40);
    REQUIRE(c.start(3, Start::join).has_value());
    c.loop.run(3s);
    REQUIRE(c.nodes[3].listener->replaced == 1);
  }
  c.stop(3);
  const Disk intact = *c.nodes[3].disk;
  int repaired = 0;
  for (std::size_t rows = 0; rows <= intact.records.size(); ++rows) {
    CAPTURE(rows);
    *c.nodes[3].disk = intact;
    c.nodes[3].disk->records.resize(rows);
    c.nodes[3].disk->floor = {};
    REQUIRE(c.start(3, Start::join).has_value());
    if (status_at(c, 3).integrity == Integrity::damaged) {
      ++repaired;
      CHECK(rows < intact.records.size());
    }
    c.loop.run(1s);
    CHECK(c.nodes[3].listener->values == c.nodes[1].listener->values);
    c.stop(3);
  }
  CHECK(repaired > 0);
}

}  // namespace
}  // namespace skiff::raft::test::operations_test
