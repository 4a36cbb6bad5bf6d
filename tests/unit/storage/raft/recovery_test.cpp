// Servers whose Raft files are damaged or torn. The files are real; time and network are not.
#include <unistd.h>
#include <catch2/generators/catch_generators.hpp>
#include <catch2/generators/catch_generators_range.hpp>
#include <filesystem>
#include <fstream>

#include "cluster.hpp"
#include "doubt.hpp"

namespace skiff::raft::test::recovery_test {
namespace {

namespace fs = std::filesystem;

enum class Fault {
  last_entry_bit,
  last_block_zeroed,
  truncated,
  newest_empty,
  newest_missing,
  old_entry_bit,
  oldest_missing,
  mark_and_tail,
  mark_and_newest_missing,
  all_missing,
  header_bit,  // from here on, nothing is lost
  mark_zeroed,
  count
};

std::string contents_of(const fs::path& path) {
  std::ifstream in(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(in), {}};
}

void overwrite(const fs::path& path, std::string_view bytes) {
  std::ofstream(path, std::ios::binary).write(bytes.data(), static_cast<long>(bytes.size()));
}

struct FileCluster : Cluster {
  explicit FileCluster(Id count) {
    fs::remove_all(root);
    for (Id id = 1; id <= count; ++id) nodes[id].disk->directory = root / std::to_string(id);
    make(count);
    write(1, 40);
  }
  ~FileCluster() {
    for (const Id id : ids()) stop(id);
    fs::remove_all(root);
  }

  void write(Id at, int count) {
    for (int i = 0; i < count; ++i) {
      const std::string key = "k" + std::to_string(expected.size());
      REQUIRE(put(at, key, std::string(300, 'x')).has_value());
      expected[key] = std::string(300, 'x');
    }
    loop.run(20ms);
  }
  void restart(Id id) { REQUIRE(start(id, id == 1 ? Start::bootstrap : Start::join).has_value()); }
  void crash_all() {
    for (const Id id : ids()) links.isolate(id, ids());
    for (const Id id : ids()) crash(id);
    links.cut.clear();
  }
  fs::path file(Id id, const std::string& name) {
    return fs::path(nodes[id].disk->directory) / name;
  }

  void inject(Id id, Fault fault) {
    const std::string directory = nodes[id].disk->directory;
    const std::vector<std::uint64_t> all = list_segments(directory).value();
    const bool old = fault == Fault::old_entry_bit || fault == Fault::oldest_missing;
    const fs::path path = file(id, segment_name(old ? all.front() : all.back()));
    std::string bytes = contents_of(path);
    std::size_t last = old ? bytes.find("xxxx") : bytes.rfind("xxxx");
    if (last == std::string::npos) last = kSegmentHeaderBytes + 30;
    switch (fault) {
      case Fault::last_entry_bit:
      case Fault::old_entry_bit:
        bytes[last] ^= 1;
        break;
      case Fault::mark_and_tail:
        overwrite(file(id, "mark"), std::string(100, '\0'));
        [[fallthrough]];
      case Fault::last_block_zeroed:
        std::fill(bytes.begin() + static_cast<long>(last / 4096 * 4096), bytes.end(), '\0');
        break;
      case Fault::truncated:
      case Fault::newest_empty:
        bytes.resize(fault == Fault::truncated ? last : 0);
        break;
      case Fault::mark_and_newest_missing:
        fs::remove(file(id, "mark"));
        [[fallthrough]];
      case Fault::newest_missing:
      case Fault::oldest_missing:
      case Fault::all_missing:
        fs::remove_all(fault == Fault::all_missing ? fs::path(directory) : path);
        return;
      case Fault::header_bit:
        bytes[16] = static_cast<char>(bytes[16] & (bytes[16] - 1));
        break;
      default:
        return overwrite(file(id, "mark"), std::string(100, '\0'));
    }
    overwrite(path, bytes);
  }

  // Appends the first `kept` bytes of a record, as a power cut during a write leaves it.
  void tear(Id id, std::size_t kept) {
    const Segment newest = read_stored_log({nodes[id].disk->directory}).value().segments.back();
    const fs::path path = file(id, segment_name(newest.seq));
    const std::string part = encode_record(newest.seq, std::string(2000, 't')).substr(0, kept);
    overwrite(path, contents_of(path).replace(newest.end, part.size(), part));
  }

  void check_no_leader() {
    CHECK(wait_leader(15s) == 0);
    for (auto& [id, node] : nodes) CHECK((!node.log || node.log->status().state != "leader"));
  }
  // Within `limit`, all running servers serve every acknowledged write and accept more.
  void check_recovers(Duration limit = 15s) {
    const auto healthy = [&](const auto& entry) {
      const Node& node = entry.second;
      return !node.log || (node.log->status().failure.empty() &&
                           node.log->leader_role() != store::LeaderRole::none);
    };
    const TimePoint end = loop.clock.now() + limit;
    while (!std::ranges::all_of(nodes, healthy) && loop.clock.now() < end) loop.run(50ms);
    loop.run(3s);
    for (auto& [id, node] : nodes) {
      CAPTURE(id);
      if (node.log) REQUIRE(node.log->status().failure == "");
    }
    REQUIRE(leader() != 0);
    write(leader(), 1);
    for (auto& [id, node] : nodes) {
      CAPTURE(id);
      if (!node.log) continue;
      CHECK_FALSE(node.log->status().lost_entries);
      REQUIRE(std::ranges::includes(node.listener->values, expected));
    }
  }

  // In memory, because each write is synced.
  fs::path root = fs::path("/dev/shm") / ("skiff-raft-recovery-" + std::to_string(::getpid()));
  std::map<std::string, std::string> expected;
};

Fault any_fault(Fault end = Fault::count) {
  return static_cast<Fault>(GENERATE_COPY(range(0, static_cast<int>(end))));
}

TEST_CASE("recovery: a server that lost entries does not elect one that lacks them", "[raft]") {
  const Fault fault = any_fault();
  const Id damaged = GENERATE(1U, 2U);  // 1 was the leader, and once the only voter
  CAPTURE(fault, damaged);
  FileCluster c(3);
  c.stop(3);
  c.write(1, 5);
  c.crash_all();
  c.inject(damaged, fault);
  c.restart(damaged);
  c.restart(3);
  if (fault < Fault::header_bit) {
    c.check_no_leader();
    CHECK(c.nodes[damaged].log->status().failure.find("lost entries") != std::string::npos);
    const Result<Revision> read = c.wait(c.nodes[damaged].log->barrier());
    REQUIRE_FALSE(read.has_value());
    CHECK(read.error().message.find("lost entries") != std::string::npos);
    c.stop(damaged);  // it must still know
    c.restart(damaged);
    c.check_no_leader();
  } else {
    c.check_recovers(20s);
  }
  c.restart(3 - damaged);
  c.check_recovers();
  CHECK(c.nodes[damaged].disk->repairs.size() == 1);
  const bool has_remains = fault != Fault::all_missing;
  CHECK(fs::exists(c.nodes[damaged].disk->directory + "-damaged/raft") == has_remains);
  c.crash(3 - damaged);  // and it votes again
  c.check_recovers();
}

TEST_CASE("recovery: a damaged follower is rebuilt while the others run", "[raft]") {
  const Fault fault = any_fault();
  const bool crashed = GENERATE(false, true);
  const Id count = GENERATE(2U, 3U);  // of two, its vote is needed
  CAPTURE(fault, crashed, count);
  FileCluster c(count);
  crashed ? c.crash(count) : c.stop(count);
  c.inject(count, fault);
  c.restart(count);
  c.check_recovers();
}

TEST_CASE("recovery: servers that lose power together start by themselves", "[raft]") {
  const Id count = GENERATE(1U, 2U, 3U, 5U);
  const std::size_t kept = GENERATE(4U, 16U, 600U);
  CAPTURE(count, kept);
  FileCluster c(count);
  c.crash_all();
  for (const Id id : c.ids()) c.tear(id, kept);
  for (const Id id : c.ids()) c.restart(id);
  c.check_recovers();
  for (const Id id : c.ids()) CHECK(c.nodes[id].disk->repairs.empty());
}

TEST_CASE("recovery: two of three servers suffice if one can vouch for the other", "[raft]") {
  FileCluster c(3);
  c.crash(3);
  SECTION("the leader has kept running") {
    c.crash(2);
    c.tear(2, 600);
  }
  SECTION("the end of the damaged log is known") {
    c.crash_all();
    c.inject(2, Fault::last_entry_bit);
    c.restart(1);
  }
  c.restart(2);
  c.check_recovers(20s);
}

TEST_CASE("recovery: damage on several servers", "[raft]") {
  FileCluster c(3);
  SECTION("one intact log is enough") {
    c.crash_all();
    c.inject(1, Fault::old_entry_bit);
    c.inject(2, Fault::newest_missing);
  }
  SECTION("after a clean stop, the databases are enough") {
    for (const Id id : c.ids()) c.stop(id);
    for (const Id id : c.ids()) c.inject(id, Fault::old_entry_bit);
  }
  for (const Id id : c.ids()) c.restart(id);
  c.check_recovers();
}

TEST_CASE("recovery: giving up acknowledged writes takes a reset", "[raft]") {
  const Fault fault = GENERATE(Fault::last_block_zeroed, Fault::all_missing);
  FileCluster c(3);
  c.stop(3);
  const auto before = c.expected;
  c.write(1, 5);
  c.crash_all();
  for (const Id id : {1U, 2U}) c.inject(id, fault);
  for (const Id id : c.ids()) c.restart(id);
  c.check_no_leader();
  CHECK(c.nodes[2].log->status().failure.find("--cluster-reset") != std::string::npos);
  c.crash_all();
  REQUIRE(c.start(3, Start::reset).has_value());
  c.expected = before;
  c.check_recovers();
}

TEST_CASE("recovery: a reset that fails leaves the doubt", "[raft]") {
  FileCluster c(3);
  c.stop(3);
  REQUIRE(c.wait(c.nodes[2].log->sync()).has_value());  // an empty database cannot be corrupt
  c.write(1, 5);
  c.crash_all();
  c.inject(2, Fault::last_block_zeroed);
  c.nodes[2].disk->corrupt = true;
  REQUIRE_FALSE(c.start(2, Start::reset).has_value());
  c.stop(2);
  for (const Id id : {2U, 3U}) c.restart(id);
  c.check_no_leader();
  c.restart(1);
  c.check_recovers();
}

TEST_CASE("recovery: a write that is retried after a repair does not undo it", "[raft]") {
  FileCluster c(3);
  Node& node = c.nodes[3];
  node.disk->full = true;
  for (const Id to : {2U, 1U}) {
    REQUIRE(c.wait(c.nodes[3 - to].log->transfer_leadership(to)).has_value());
    c.loop.run(200ms);
  }
  const Term term = c.nodes[1].log->status().term;
  REQUIRE(c.wait(node.log->repair_entries()).has_value());
  node.disk->full = false;
  const int writes = node.disk->writes;
  const TimePoint retried = c.loop.clock.now() + 2s;
  while (node.disk->writes == writes && c.loop.clock.now() < retried) c.loop.run(500us);
  CHECK(read_stored_log({node.disk->directory}).value().loaded.state.term == term);
  c.check_recovers();
}

TEST_CASE("recovery: the only server starts unless writes are lost", "[raft]") {
  const Fault fault = any_fault(Fault::mark_and_tail);
  CAPTURE(fault);
  FileCluster c(1);
  std::size_t repairs = 1;
  SECTION("after a clean stop") {
    if (fault == Fault::oldest_missing) repairs = 0;  // as if the last snapshot had released it
    c.stop(1);
    c.inject(1, fault);
    c.restart(1);
  }
  SECTION("after a crash") {
    c.crash(1);
    c.inject(1, fault);
    const auto refused = c.start(1, Start::bootstrap);
    REQUIRE_FALSE(refused.has_value());
    CHECK(refused.error().message.find("--cluster-reset") != std::string::npos);
    c.stop(1);
    REQUIRE(c.start(1, Start::reset).has_value());
    c.expected.clear();
  }
  c.check_recovers();
  CHECK(c.nodes[1].disk->repairs.size() == repairs);
}

TEST_CASE("recovery: running servers rewrite their logs from memory", "[raft]") {
  const Fault fault = any_fault();
  CAPTURE(fault);
  FileCluster c(3);
  for (const Id id : c.ids()) {
    RaftLog& log = *c.nodes[id].log;
    REQUIRE(c.wait(log.check_entries()).has_value());
    CHECK_FALSE(log.has_damaged_entries());
    c.inject(id, fault);
    REQUIRE(c.wait(log.check_entries()).has_value());
    REQUIRE(log.has_damaged_entries());
    REQUIRE(c.wait(log.repair_entries()).has_value());
    REQUIRE(c.wait(log.check_entries()).has_value());
    CHECK_FALSE(log.has_damaged_entries());
  }
  c.write(1, 3);
  c.crash_all();
  for (const Id id : c.ids()) c.restart(id);
  c.check_recovers();
  for (const Id id : c.ids()) CHECK(c.nodes[id].disk->repairs.empty());
}

TEST_CASE("recovery: a server that lost its vote passes every other server's term", "[raft]") {
  const Servers servers{{1, "https://a:1"}, {2, "https://b:1"}, {3, "https://c:1"}};
  LogReports reports;
  reports[2] = {4, {4, 10}, {}, 4, servers};
  DoubtOutcome outcome = evaluate_doubt(1, {}, Doubt::total(), reports);
  CHECK(outcome.doubt == Doubt::total());
  CHECK(outcome.missing == Servers(1, servers[2]));
  reports[3] = {9, {4, 8}, {}, 0, servers};
  outcome = evaluate_doubt(1, {}, Doubt::total(), reports);
  CHECK(outcome.doubt.term == 9);
  CHECK((outcome.doubt.bound == Position{9, kUnknown}));
}

}  // namespace
}  // namespace skiff::raft::test::recovery_test
