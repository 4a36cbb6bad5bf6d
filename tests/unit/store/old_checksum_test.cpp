// Files with the legacy checksum are readable, and new writes to them use the current checksum.
#include <catch2/catch_test_macros.hpp>

#include "machine.hpp"
#include "old_checksum.hpp"
#include "record_codec.hpp"
#include "skiff/store/checksum.hpp"
#include "skiff/store/snapshot.hpp"
#include "snapshot_format.hpp"

namespace skiff::store::testing {
namespace {

struct Database {
  explicit Database(const std::string& path) {
    REQUIRE(sqlite3_open(path.c_str(), &db) == SQLITE_OK);
  }
  ~Database() { sqlite3_close(db); }
  void run(const char* sql) {
    REQUIRE(sqlite3_exec(db, sql, nullptr, nullptr, nullptr) == SQLITE_OK);
  }
  sqlite3* db = nullptr;
};

// As format 3 wrote this record.
RawRecord of_format_3(RawRecord raw) {
  Item item;
  item.key = raw.key;
  item.modified = raw.revision;
  item.created = raw.created;
  REQUIRE(decode_attributes(raw.attributes, item.attributes));
  raw.flags = (raw.flags & (kErase | kVolatile | kSealed)) | kDated;
  raw.checksum = old_checksum(item, raw.value, raw.previous, raw.flags, raw.time, raw.author);
  return raw;
}

int age_records(Database& database) {
  Statement rows;
  Statement update;
  REQUIRE(rows.prepare(database.db, "SELECT " SKIFF_COLUMNS " FROM records") == SQLITE_OK);
  REQUIRE(
      update.prepare(database.db, "UPDATE records SET flags=?2, checksum=?3 WHERE revision=?1") ==
      SQLITE_OK);
  int changed = 0;
  for (; rows.step() == SQLITE_ROW; ++changed) {
    const RawRecord raw = of_format_3(Connection::raw_record(rows));
    update.bind(1, raw.revision).bind(2, raw.flags);
    REQUIRE(update.bind(3, static_cast<std::int64_t>(raw.checksum)).run() == SQLITE_OK);
  }
  return changed;
}

int age_blocks(Database& database) {
  Statement blocks;
  Statement update;
  REQUIRE(blocks.prepare(database.db, "SELECT ended, until, directory, rows FROM history") ==
          SQLITE_OK);
  REQUIRE(update.prepare(database.db,
                         "UPDATE history SET checksum=?2, directory=?3, rows=?4 WHERE ended=?1") ==
          SQLITE_OK);
  int changed = 0;
  for (; blocks.step() == SQLITE_ROW; ++changed) {
    const std::int64_t ended = blocks.integer(0);
    BlockWriter old;
    BlockDirectory directory(blocks.bytes(2));
    while (directory.next()) {
      RawRecord raw;
      REQUIRE(read_block_row(blocks.bytes(3), directory.entry(), raw));
      old.add(of_format_3(raw), directory.entry().ended, blocks.integer(1));
    }
    REQUIRE_FALSE(directory.damaged());
    const std::uint64_t sum = old_checksum(old.directory(), static_cast<std::uint64_t>(ended));
    update.bind(1, ended).bind(2, static_cast<std::int64_t>(sum));
    REQUIRE(update.bind_blob(3, old.directory()).bind_blob(4, old.rows()).run() == SQLITE_OK);
  }
  return changed;
}

std::string old_mark(std::string mark) {
  REQUIRE(mark.size() == 24);
  mark.resize(16);
  put_number(mark, old_checksum(mark, 24), 8);
  return mark;
}

}  // namespace

TEST_CASE("the checksum is XXH3, which other programs know too") {
  // xxhsum -H3 says the same of an empty file.
  CHECK(checksum("") == 0x2d06800538d394c2ULL);
  CHECK(checksum("a") != checksum("a", 1));
}

TEST_CASE("a database of format 3 is read on, with its checksums") {
  log::set_level(log::Level::off);
  Directory directory;
  Machine machine(directory.file());
  machine.options.history = Duration::zero();
  REQUIRE(machine.start().has_value());
  for (int i = 0; i < 1200; ++i) {
    REQUIRE(machine.commit(put("/key-" + std::to_string(i % 10), std::to_string(i))).has_value());
  }
  const Revision last = machine.store->revision();
  machine.stop();
  {
    Database database(directory.file());
    CHECK(age_records(database) >= 10);
    CHECK(age_blocks(database) >= 1);
    database.run("PRAGMA user_version=3");
  }
  for (int life = 0; life < 2; ++life) {
    REQUIRE(machine.start().has_value());
    CHECK(machine.store->get("/key-9").value()->value == "1199");
    const auto all = machine.loop.run(machine.log->history({}, 0, last, 0)).value();
    REQUIRE(all.size() == 1200);
    CHECK(all[7].item->value == "7");
    // Old and new versions lie in one block from now on.
    for (int i = 0; i < 600; ++i) REQUIRE(machine.commit(put("/new", "1")).has_value());
    machine.stop();
  }
  Database database(directory.file());
  Statement format;
  REQUIRE(format.prepare(database.db, "PRAGMA user_version") == SQLITE_OK);
  REQUIRE(format.step() == SQLITE_ROW);
  CHECK(format.integer(0) == kFormat);  // which skiffs of before refuse with a sentence
  log::set_level(log::Level::info);
}

TEST_CASE("damage to a record of format 3 is noticed") {
  Directory directory;
  Machine machine(directory.file());
  REQUIRE(machine.start().has_value());
  REQUIRE(machine.commit(put("/a", "1")).has_value());
  machine.stop();
  {
    Database database(directory.file());
    REQUIRE(age_records(database) == 1);
    database.run("UPDATE records SET time=time+1");
    database.run("PRAGMA user_version=3");
  }
  CHECK(has(message_of(machine.start()), "does not match its checksum"));
}

TEST_CASE("what was durable before format 4 is asked for after it") {
  Directory directory;
  Machine machine(directory.file());
  REQUIRE(machine.start().has_value());
  for (int i = 0; i < 60; ++i) {
    REQUIRE(machine.commit(put("/" + std::to_string(i), std::string(4000, 'x'))).has_value());
  }
  machine.crash();
  const std::string path = directory.file();
  spill(path + "-mark", old_mark(slurp(path + "-mark")));
  const std::string wal = slurp(path + "-wal");
  spill(path + "-wal", wal.substr(0, wal.find_last_not_of('\0') / 2));
  CHECK(has(message_of(machine.start()), "was already on disk"));
}

TEST_CASE("a snapshot of format 1 is read") {
  Directory directory;
  const std::string path = directory.file("one");
  Loop loop;
  auto store = loop.run(Store::open(loop.env(), make_memory_log(), StoreOptions{})).value();
  for (int i = 0; i < 5; ++i) {
    REQUIRE(loop.run(store->commit(ops(put("/" + std::to_string(i), "v"))))[0].has_value());
  }
  REQUIRE(loop.run(save_snapshot(loop.env(), *store, path, {})).has_value());
  REQUIRE(loop.run(store->close()).has_value());
  const std::string whole = slurp(path);
  std::string old(kSnapshotMagic);
  put_number(old, 1, 4);
  for (std::uint64_t index = 0; old.size() < whole.size(); ++index) {
    const BlockHead head = decode_block_head(std::string_view(whole).substr(old.size()));
    const std::string_view body =
        std::string_view(whole).substr(old.size() + kSnapshotBlockHead, head.length);
    put_number(old, head.type, 4);
    put_number(old, head.length, 4);
    put_number(old, old_checksum(body, index << 8 | head.type), 8);
    old += body;
  }
  spill(path, old);
  const auto info = check_snapshot(path);
  REQUIRE(info.has_value());
  CHECK((info->format == 1 && info->keys == 5));
  old[old.size() / 2] ^= 1;
  spill(path, old);
  CHECK_FALSE(check_snapshot(path).has_value());
}

}  // namespace skiff::store::testing
