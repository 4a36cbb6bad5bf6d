// Damage that no start repairs: it is never silent, and a salvage names what it costs.
#include <catch2/generators/catch_generators.hpp>

#include "unit/storage/store/sqlite/box.hpp"

namespace skiff::store::testing::sqlite_salvage_test {
namespace {

using namespace single_server;
using Keys = std::vector<std::string>;

// Leaves ten transactions that are only in the write-ahead log. Returns the state.
State crash_after_writes(Box& box) {
  box.write_samples();
  for (int i = 0; i < 10; ++i)
    box.write(
        put(fmt::format("/maps/w{}x", i), fmt::format("write {}", i) + std::string(3000, '.')));
  State state = box.state();
  box.crash();
  return state;
}

void damage_middle_of_wal(const std::string& path) {
  const std::size_t at = file_contents(path).find("write 4");
  REQUIRE(at != std::string::npos);
  overwrite(path, at, "W");
}

}  // namespace

TEST_CASE("salvage: a truncated, empty or missing file is never taken for an older state") {
  const std::string file = GENERATE("db", "db-wal");
  const int size = GENERATE(-1, 0, 1, 31, 99, 4096, 12'288);
  CAPTURE(file, size);
  Directory directory;
  Box box(directory);
  const State expected = crash_after_writes(box);
  size < 0 ? (void)fs::remove(directory.file(file)) : fs::resize_file(directory.file(file), size);
  box.salvage(expected);
  CHECK((!box.start() || box.state() == expected));
}

TEST_CASE("salvage: damage within the write-ahead log is found without the file of the mark") {
  Directory directory;
  Box box(directory);
  const State expected = crash_after_writes(box);
  fs::remove(directory.file("db-mark"));
  SECTION("a frame") { damage_middle_of_wal(directory.file("db-wal")); }
  SECTION("its header") { overwrite(directory.file("db-wal"), 0, std::string(32, '\0')); }
  CHECK(has(message_of(box.start()), "its write-ahead log breaks off"));
  CHECK(box.salvage(expected).state.size() + 1 >= expected.size());
}

TEST_CASE("salvage: with relaxed durability, a start reports the writes that it discards") {
  Directory directory;
  Box box(directory);
  box.options.durability = Durability::relaxed;
  const State written = crash_after_writes(box);
  damage_middle_of_wal(directory.file("db-wal"));
  box.must_start();
  CHECK(has(box.database().repair_at_start().value().damage, "are lost"));
  CHECK(box.store->revision() > written.at("/maps/w9x").second);
  CHECK(fs::exists(box.kept + "/db-wal"));
  box.crash();
  box.must_start();
  CHECK(!box.database().repair_at_start());
}

TEST_CASE("salvage: a damaged record is replaced by its newest intact version, or listed") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  box.write(put("/maps/only", "its one version"));
  const State expected = box.state();
  const Record saved{box.store->get("/maps/only").value()};
  box.stop();
  CHECK(box.salvage(expected).is_lossless());
  flip(directory.file(), "current value", 0, 3);
  flip(directory.file(), GENERATE("its one version", "/maps/only"), 7, 3);
  Salvage found = box.salvage(expected);
  CHECK(found.outdated == Keys{"/maps/a"});
  CHECK(found.lost.size() == 1);
  CHECK(!found.incomplete);
  box.snapshot = {saved};
  found = box.salvage(expected);
  CHECK(found.outdated == Keys{"/maps/a"});
  CHECK(found.lost.empty());
  CHECK(found.state.size() == expected.size());
}

TEST_CASE("salvage: a key that turns into another is not lost silently") {
  const bool has_earlier_version = GENERATE(false, true);
  Directory directory;
  Box box(directory);
  box.must_start();
  if (has_earlier_version) box.write(put("/pods/web-0", "old"));
  box.write(put("/pods/web-0", "new"));
  box.write(put("/pods/web-3", "other"));
  const State expected = box.state();
  box.stop();
  flip(directory.file(), "/pods/web-0new", 10, 3);
  const Salvage found = box.salvage(expected);
  CHECK(found.incomplete == !has_earlier_version);
  CHECK(found.outdated == (has_earlier_version ? Keys{"/pods/web-0"} : Keys{}));
  CHECK(found.state.back().item->value == "other");
}

TEST_CASE("salvage: a row that the digest does not cover cannot turn into a deletion") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  box.write(put("/maps/first", "v"));
  box.write(put("/maps/a", "newest value"));
  box.write(put("/maps/last", "v"));
  const State expected = box.state();
  box.crash();
  mark_as_deletion(directory.file(), "newest value");
  CHECK(box.salvage(expected).is_lossless());
  flip(directory.file("db-wal"), "newest value", 0, 3);
  CHECK(!box.salvage(expected).is_lossless());
}

TEST_CASE("salvage: a single flipped bit is corrected") {
  Directory directory;
  Box box(directory);
  const State expected = crash_after_writes(box);
  SECTION("in a value") { flip(directory.file("db-wal"), "write 4", 2, 16); }
  SECTION("in a key") { flip(directory.file("db-wal"), "/maps/w9x", 7, 1); }
  CHECK(!box.start());
  CHECK(box.salvage(expected).is_lossless());
}

TEST_CASE("salvage: a lost frame whose rows are in later ones costs nothing") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  for (int i = 0; i < 10; ++i) box.write(put(fmt::format("/maps/w{}x", i), "small"));
  const State expected = box.state();
  box.crash();
  const std::size_t at = file_contents(directory.file("db-wal")).find("/maps/w4x");
  overwrite(directory.file("db-wal"), at / 4096 * 4096, std::string(4096, '\0'));
  CHECK(box.salvage(expected).is_lossless());
  fs::remove(directory.file("db-mark"));
  CHECK(!box.salvage(expected).is_lossless());
}

TEST_CASE("salvage: the table of release 0.2.0 gets the digest of the state") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  box.stop();
  execute_sql(directory.file(),
              "CREATE TABLE old AS SELECT * FROM digest WHERE id=1; DROP TABLE digest;"
              "CREATE TABLE digest(id INTEGER PRIMARY KEY CHECK(id=1), until, rows, hash, moved);"
              "INSERT INTO digest SELECT * FROM old; DROP TABLE old");
  box.must_start();
  State expected = box.state();
  box.stop();
  CHECK(!box.salvage(expected).verified);
  box.must_start();
  box.write(put("/maps/a", "later"));
  expected = box.state();
  box.stop();
  CHECK(box.salvage(expected).verified);
}

// Box::salvage() fails if a wrong state passes for verified.
TEST_CASE("salvage: whichever block is lost, a state with all keys is known to have them") {
  const bool crashed = GENERATE(false, true);
  SeededRandom random(5);
  Directory directory;
  Box box(directory);
  box.fill(random);
  box.churn(random, 1);
  const State expected = box.state();
  crashed ? box.crash() : box.stop();
  const auto count_right = [&](const Salvage& found) {
    return std::ranges::count_if(found.state, [&](const Record& record) {
      const auto wanted = expected.find(record.item->key);
      if (record.item->key.starts_with("/events/")) return false;
      return wanted != expected.end() && wanted->second.second == record.item->modified;
    });
  };
  const auto all = count_right(box.salvage(expected));
  const std::string bytes = file_contents(directory.file());
  int lossy = 0;
  for (std::size_t at = 0; at < bytes.size(); at += 4096) {
    CAPTURE(crashed, at);
    overwrite(directory.file(), at, std::string(4096, '\0'));
    const Salvage found = box.salvage(expected);
    const auto durable = std::ranges::count_if(found.state, std::not_fn(&Record::is_volatile));
    CHECK(found.is_lossless() == (count_right(found) == all && durable == all));
    lossy += found.is_lossless() ? 0 : 1;
    overwrite(directory.file(), at, bytes.substr(at, 4096));
  }
  CHECK(lossy > 0);
}

TEST_CASE("salvage: a lost page costs only its rows, and brings back no deleted key") {
  SeededRandom random(3);
  Directory directory;
  Box box(directory);
  box.fill(random);
  const State expected = box.state();
  box.stop();
  const std::string bytes = file_contents(directory.file());
  SECTION("the header and the root of the table") {
    overwrite(directory.file(), 0, std::string(4096, '\0'));
    overwrite(directory.file(), 2 * 4096, std::string(4096, '\0'));
    const Salvage found = box.salvage(expected);
    CHECK(found.is_lossless());
    CHECK(found.state.size() == expected.size());
  }
  SECTION("a leaf") {
    REQUIRE(bytes[2 * 4096] == 5);  // an interior page
    const auto cell = static_cast<unsigned char>(bytes[2 * 4096 + 12]) * 256U +
                      static_cast<unsigned char>(bytes[2 * 4096 + 13]);
    const auto first = static_cast<unsigned char>(bytes[2 * 4096 + cell + 3]);
    overwrite(directory.file(), (first - 1U) * 4096, std::string(4096, '\0'));
    const Salvage found = box.salvage(expected);
    CHECK(found.verified);
    State maps = expected;
    std::erase_if(maps, [](const auto& entry) { return entry.first.starts_with("/events/"); });
    for (const Record& record : found.state)
      CHECK((record.item->key.starts_with("/events/") || maps.erase(record.item->key) == 1));
    CHECK(maps.empty());
  }
}

}  // namespace skiff::store::testing::sqlite_salvage_test
