// Servers compare their state, and one whose state is wrong is repaired from the others.
#include <catch2/generators/catch_generators.hpp>

#include "cluster.hpp"
#include "frames.hpp"

namespace skiff::raft::test::integrity_test {
namespace {

using store::LeaderRole;
using Values = std::map<std::string, std::string>;

enum class Damage { missing_key, other_value, extra_key, other_cluster, empty, unreadable };

void damage(Disk& disk, Damage how) {
  const auto alter = [](Record& record, const auto& change) {
    auto item = std::make_shared<store::Item>(*record.item);
    change(*item);
    record.item = std::move(item);
  };
  switch (how) {
    case Damage::missing_key:
      disk.records.erase(disk.records.begin());
      break;
    case Damage::other_value:
      alter(disk.records.front(), [](store::Item& item) { item.value = "other"; });
      break;
    case Damage::extra_key:
      disk.records.insert(disk.records.begin(), Record(disk.records.front()));
      alter(disk.records.front(), [](store::Item& item) { item.key = "extra"; });
      break;
    case Damage::other_cluster:
      for (Record& r : disk.records) alter(r, [](store::Item& item) { item.modified += 1000; });
      break;
    case Damage::empty:
      disk.records.clear();
      disk.floor = {};
      break;
    case Damage::unreadable:
      disk.corrupt = true;
      break;
  }
}

// Its logs are compacted, so they cannot replace a database.
struct CompactedCluster : Cluster {
  explicit CompactedCluster(Id count) {
    retain_bytes = 2000;
    apply_bytes = 500;
    chunk_bytes = 1000;
    make(count);
    for (int i = 0; i < 40; ++i) write(1, "k" + std::to_string(i));
    loop.run(2s);
  }
  void write(Id at, const std::string& key) {
    REQUIRE(put(at, key, std::string(200, 'x')).has_value());
    expected[key] = std::string(200, 'x');
  }
  void stop_all() {
    for (const Id id : ids()) links.isolate(id, ids());
    for (const Id id : ids()) stop(id);
    links.cut.clear();
  }
  void restart(Id id) { REQUIRE(start(id, Start::join).has_value()); }
  RaftStatus status(Id id) { return nodes[id].log->status(); }
  // Checks all the while that no server offers a wrong state.
  void run(Duration duration) {
    for (const TimePoint end = loop.clock.now() + duration; loop.clock.now() < end; loop.run(1ms)) {
      for (auto& [id, node] : nodes) {
        if (!node.log || node.log->leader_role() == LeaderRole::none) continue;
        if (node.listener->values != expected) FAIL("server " << id << " serves a wrong state");
      }
    }
  }
  void check_repaired(const std::set<Id>& repaired) {
    run(6s);
    REQUIRE(leader() != 0);
    write(leader(), "after");
    for (int restarts = 0; restarts < 2; ++restarts) {
      loop.run(3s);
      for (auto& [id, node] : nodes) {
        CAPTURE(id, restarts);
        CHECK(status(id).failure == "");
        CHECK(node.listener->values == expected);
        CHECK(node.disk->set_aside == (repaired.contains(id) ? 1 : 0));
      }
      for (const PeerStatus& peer : status(leader()).servers) CHECK(peer.failure == "");
      stop_all();
      for (const Id id : ids()) restart(id);
    }
  }
  Values expected;
};

Damage any_damage() {
  using enum Damage;
  return GENERATE(missing_key, other_value, extra_key, other_cluster, empty, unreadable);
}

TEST_CASE("a follower with a wrong database is repaired", "[raft]") {
  const Damage how = any_damage();
  const bool far_behind = GENERATE(false, true);
  CAPTURE(how, far_behind);
  CompactedCluster c(3);
  c.stop(3);
  damage(*c.nodes[3].disk, how);
  if (far_behind) {
    c.loop.run(11s);
    for (int i = 0; i < 40; ++i) c.write(1, "later" + std::to_string(i));
    c.loop.run(1s);
  }
  c.restart(3);
  // An ordinary snapshot replaces a database before a difference can be noticed.
  const bool noticed = !far_behind || how == Damage::empty || how == Damage::unreadable;
  c.check_repaired(noticed ? std::set<Id>{3} : std::set<Id>{});
}

TEST_CASE("a server with a wrong database does not lead, even with the longest log", "[raft]") {
  const Damage how = any_damage();
  CAPTURE(how);
  CompactedCluster c(3);
  c.links.isolate(1, c.ids());
  REQUIRE_FALSE(c.put(1, "k39", std::string(200, 'x')).has_value());  // only in its own log
  c.stop_all();
  damage(*c.nodes[1].disk, how);
  c.links.cut = {{2, 3}, {3, 2}};
  for (const Id id : c.ids()) c.restart(id);
  c.run(3s);
  c.links.cut.clear();
  c.check_repaired({1});
}

TEST_CASE("two damaged servers are repaired from the third", "[raft]") {
  CompactedCluster c(3);
  c.stop_all();
  const Id intact = GENERATE(1U, 2U, 3U);
  std::set<Id> others = {1, 2, 3};
  others.erase(intact);
  damage(*c.nodes[*others.begin()].disk, Damage::empty);
  damage(*c.nodes[*others.rbegin()].disk, Damage::unreadable);
  for (const Id id : c.ids()) c.restart(id);
  c.check_repaired(others);
}

TEST_CASE("without a majority, a difference is reported and nothing is replaced", "[raft]") {
  const Id count = GENERATE(2U, 3U);
  CompactedCluster c(count);
  c.stop_all();
  damage(*c.nodes[2].disk, Damage::other_value);
  c.restart(1);
  c.restart(2);
  c.run(30s);
  for (const Id id : {1U, 2U}) {
    CHECK(c.status(id).integrity == Integrity::disputed);
    CHECK(c.status(id).failure.find("no majority") != std::string::npos);
    CHECK(c.nodes[id].listener->replaced == 0);
    CHECK_FALSE(c.wait(c.nodes[id].log->barrier()).has_value());
  }
  if (count == 3) {
    c.restart(3);
  } else {  // as the message advises
    c.stop(2);
    damage(*c.nodes[2].disk, Damage::empty);
    c.restart(2);
  }
  c.check_repaired({2});
}

TEST_CASE("one intact server repairs another while the third is down", "[raft]") {
  CompactedCluster c(3);
  c.stop_all();
  if (GENERATE(false, true)) {  // after a dispute, as its message advises
    damage(*c.nodes[3].disk, Damage::other_value);
    c.restart(2);
    c.restart(3);
    c.run(30s);
    REQUIRE(c.status(2).integrity == Integrity::disputed);
    c.stop(3);
  } else {
    c.restart(2);
  }
  damage(*c.nodes[3].disk, Damage::empty);
  c.restart(3);
  c.run(20s);
  c.write(3, "without the first server");
  c.loop.run(10ms);
  c.restart(1);
  c.check_repaired({3});
}

TEST_CASE("a wrong database is not trusted because the intact server is slow to report", "[raft]") {
  CompactedCluster c(3);
  c.stop_all();
  damage(*c.nodes[2].disk, Damage::other_value);
  damage(*c.nodes[3].disk, Damage::empty);
  c.restart(2);
  c.restart(3);
  c.run(8s);
  c.restart(1);
  c.run(60s);
  CHECK(c.status(1).integrity == Integrity::disputed);
  for (const Id id : c.ids()) CHECK(c.nodes[id].disk->set_aside == 0);
}

TEST_CASE("a verified server continues beside one that differs", "[raft]") {
  CompactedCluster c(2);
  c.stop(2);
  damage(*c.nodes[2].disk, Damage::other_value);
  c.loop.run(2s);
  c.restart(2);
  c.run(5s);
  REQUIRE(c.leader() == 1);
  c.write(1, "after");
  c.run(1s);
  CHECK(c.status(2).integrity == Integrity::disputed);
  CHECK(c.status(1).servers.back().failure.find("differs") != std::string::npos);
  CHECK(c.nodes[2].disk->set_aside == 0);
}

TEST_CASE("a damaged server keeps its vote and the entries that it acknowledged", "[raft]") {
  CompactedCluster c(3);
  c.links.isolate(2, c.ids());
  c.write(1, "acknowledged by 1 and 3");
  c.stop_all();
  const Entries::Loaded before = c.nodes[3].disk->entries;
  damage(*c.nodes[3].disk, Damage::unreadable);
  c.restart(3);
  CHECK(c.status(3).term == before.state.term);
  CHECK(c.nodes[3].disk->entries.state == before.state);
  c.restart(2);
  c.run(9s);
  CHECK(c.status(2).last == c.status(3).last);
  CHECK(c.nodes[2].listener->values == c.expected);
  CHECK(c.nodes[3].disk->set_aside == 0);  // nobody has confirmed the state of 2
  c.restart(1);
  c.check_repaired({3});
}

TEST_CASE("a repair survives a crash at any point", "[raft]") {
  const Damage how = GENERATE(Damage::other_value, Damage::unreadable);
  const Duration delay = GENERATE(100ms, 200ms, 400ms, 5000ms);
  const Id victim = GENERATE(1U, 3U);
  CompactedCluster c(3);
  c.stop(3);
  damage(*c.nodes[3].disk, how);
  c.nodes[3].disk->slow = &c.loop.clock;
  c.restart(3);
  c.run(delay);
  c.crash(victim);
  c.nodes[3].disk->slow = nullptr;
  c.restart(victim);
  c.run(30s);
  for (const Id id : c.ids()) CHECK(c.status(id).failure == "");
  CHECK(c.nodes[3].listener->values == c.expected);
}

TEST_CASE("a database that is damaged while its server leads is not passed on", "[raft]") {
  CompactedCluster c(3);
  damage(*c.nodes[1].disk, Damage::missing_key);
  c.restart(4);
  REQUIRE(c.wait(c.nodes[1].log->add({4, Cluster::address(4), Role::standby})).has_value());
  c.check_repaired({1});
}

// Replaces a value in the entries that server `to` receives, as a fault in applying them would.
void alter_entries(Cluster& c, Id to, const std::string& from_value) {
  c.links.receivers[to] = [inner = c.links.receivers[to], from_value](std::string bytes) {
    const Frame frame = parse_frame(bytes).value();
    if (frame.header.type != FrameType::core) return inner(std::move(bytes));
    CoreMessage message = decode_core(frame.payload).value();
    for (Entry& entry : message.entries) {
      if (entry.kind != Entry::Kind::records) continue;
      std::vector<Record> records = decode_records(*entry.data, nullptr).value();
      auto item = std::make_shared<store::Item>(*records[0].item);
      if (item->value == from_value) item->value = "altered";
      records[0].item = std::move(item);
      entry.data = std::make_shared<const std::string>(encode_records(records, nullptr));
    }
    inner(make_frame(frame.header, encode_core(message.fields, message.entries)));
  };
}

TEST_CASE("running servers compare their state, and a leader that differs resigns", "[raft]") {
  CompactedCluster c(3);
  alter_entries(c, 3, "right");
  REQUIRE(c.put(1, "key", "right").has_value());
  c.expected["key"] = "right";
  c.loop.run(10ms);
  REQUIRE(c.nodes[3].listener->values["key"] == "altered");
  SECTION("a follower") { c.loop.run(11s); }
  SECTION("the leader") {
    REQUIRE(c.wait(c.nodes[1].log->transfer_leadership(3)).has_value());
    c.loop.run(100ms);
    CHECK(c.leader() != 3);
  }
  c.check_repaired({3});
}

TEST_CASE("comparisons write nothing", "[raft]") {
  CompactedCluster c(3);
  const auto written = [&] {
    std::size_t sum = 0;
    for (auto& [id, node] : c.nodes) {
      sum += static_cast<std::size_t>(node.disk->writes) + node.disk->records.size();
    }
    return sum;
  };
  const std::size_t before = written();
  c.loop.run(60s);
  CHECK(written() == before);
}

TEST_CASE("the only voter refuses a damaged database", "[raft]") {
  CompactedCluster c(1);
  c.stop(1);
  damage(*c.nodes[1].disk, GENERATE(Damage::empty, Damage::unreadable));
  const auto started = c.start(1, Start::join);
  REQUIRE_FALSE(started.has_value());
  CHECK(started.error().reason == store::kDamagedDatabase);
}

TEST_CASE("a follower that cannot apply entries stops serving until it can", "[raft]") {
  CompactedCluster c(3);
  Disk& disk = *c.nodes[3].disk;
  SECTION("the disk is full") { disk.full = true; }
  SECTION("the log does not respond") { disk.latency = 30s; }
  SECTION("the database is full") { disk.database_full = true; }
  for (int i = 0; i < 40; ++i) c.write(1, "later" + std::to_string(i));
  c.loop.run(11s);
  CHECK(c.nodes[3].listener->leaders.back() == "nobody");
  CHECK(c.status(3).quorum);  // or skiff status would advise a reset
  const Result<Revision> read = c.wait(c.nodes[3].log->barrier(), 10ms);
  REQUIRE_FALSE(read.has_value());
  CHECK(read.error().message == c.status(3).failure);
  disk.full = disk.database_full = false;
  disk.latency = 1ms;
  c.loop.run(30s);
  CHECK(c.nodes[3].listener->leaders.back() == "elsewhere");
  CHECK(c.nodes[3].listener->values == c.expected);
}

TEST_CASE("a write after a pause does not wait for a heartbeat", "[raft]") {
  Cluster c;
  c.make(3);
  for (Duration pause = 0ms; pause < 700ms; pause += 37ms) {
    c.loop.run(pause);
    const TimePoint began = c.loop.clock.now();
    REQUIRE(c.put(1, "key", "value").has_value());
    CAPTURE(pause / 1ms);
    CHECK((c.loop.clock.now() - began) / 1ms < 10);
  }
}

TEST_CASE("followers learn of a commit without waiting for a heartbeat", "[raft]") {
  Cluster c;
  c.make(3);
  c.nodes[3].disk->latency = 5ms;  // it acknowledges after the commit
  for (int i = 0; i < 20; ++i) {
    const Result<Revision> written = c.put(2, "key", std::to_string(i));
    REQUIRE(written.has_value());
    c.loop.run(8ms);
    CHECK(c.nodes[2].listener->revision == *written);
    CHECK(c.nodes[3].listener->revision == *written);
  }
}

}  // namespace
}  // namespace skiff::raft::test::integrity_test
