// On-disk format versions.
#include <catch2/catch_test_macros.hpp>

#include "machine.hpp"
#include "skiff/storage/store/checksum.hpp"
#include "skiff/storage/store/snapshot.hpp"
#include "snapshot_format.hpp"

namespace skiff::store::testing::format_test {
namespace {

void set_database_format(const std::string& path, int format) {
  sqlite3* db = nullptr;
  REQUIRE(sqlite3_open(path.c_str(), &db) == SQLITE_OK);
  const std::string sql = "PRAGMA user_version=" + std::to_string(format);
  CHECK(sqlite3_exec(db, sql.c_str(), nullptr, nullptr, nullptr) == SQLITE_OK);
  sqlite3_close(db);
}

}  // namespace

TEST_CASE("the checksum is XXH3") {
  CHECK(checksum("") == 0x2d06800538d394c2ULL);  // xxhsum -H3 /dev/null
  CHECK(checksum("a") != checksum("a", 1));
}

TEST_CASE("a database of an unknown format is rejected and not modified") {
  Directory directory;
  Machine machine(directory.file());
  REQUIRE(machine.start().has_value());
  REQUIRE(machine.commit(put("/a", "1")).has_value());
  machine.stop();
  for (const int format : {3, 5}) {
    CAPTURE(format);
    set_database_format(directory.file(), format);
    const std::string before = file_contents(directory.file());
    CHECK(has(message_of(machine.start()), format == 3 ? "not a skiff database" : "newer skiff"));
    CHECK((file_contents(directory.file()) == before));
  }
}

TEST_CASE("a snapshot of an unknown format is rejected") {
  Directory directory;
  std::string bytes(kSnapshotMagic);
  put_fixed32(bytes, 1);
  write_contents(directory.file(), bytes);
  const auto info = check_snapshot(directory.file());
  REQUIRE_FALSE(info.has_value());
  CHECK(has(info.error().message, "format 1"));
}

}  // namespace skiff::store::testing::format_test
