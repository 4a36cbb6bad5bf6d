// On-disk format versions.
#include <catch2/catch_test_macros.hpp>

#include "machine.hpp"
#include "skiff/storage/store/checksum.hpp"
#include "skiff/storage/store/snapshot.hpp"
#include "snapshot_format.hpp"

namespace skiff::store::testing::format_test {
namespace {

std::map<std::string, std::string> files_beside(const std::filesystem::path& path) {
  std::map<std::string, std::string> files;
  for (const auto& entry : std::filesystem::directory_iterator(path.parent_path())) {
    files[entry.path()] = file_contents(entry.path());
  }
  return files;
}

// With `keep_wal`, the change stays in the write-ahead log, as after a crash.
void set_database_format(const std::string& path, int format, int keep_wal) {
  sqlite3* db = nullptr;
  REQUIRE(sqlite3_open(path.c_str(), &db) == SQLITE_OK);
  sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, keep_wal, nullptr);
  const std::string sql = "PRAGMA user_version=" + std::to_string(format);
  CHECK(sqlite3_exec(db, sql.c_str(), nullptr, nullptr, nullptr) == SQLITE_OK);
  sqlite3_close(db);
}

}  // namespace

TEST_CASE("the checksum is XXH3") {
  CHECK(checksum("") == 0x2d06800538d394c2ULL);  // xxhsum -H3 /dev/null
  CHECK(checksum("a") != checksum("a", 1));
}

TEST_CASE("a database of a pre-release format is rejected and not modified") {
  Directory directory;
  Machine machine(directory.file());
  REQUIRE(machine.start().has_value());
  REQUIRE(machine.commit(put("/a", "1")).has_value());
  machine.stop();
  for (const int keep_wal : {0, 1}) {
    for (const int format : {1, 2, 3}) {
      CAPTURE(keep_wal, format);
      set_database_format(directory.file(), format, keep_wal);
      const auto before = files_beside(directory.file());
      CHECK(has(message_of(machine.start()), "pre-release format"));
      CHECK((files_beside(directory.file()) == before));
    }
  }
}

TEST_CASE("a snapshot of a pre-release format is rejected") {
  Directory directory;
  std::string bytes(kSnapshotMagic);
  put_fixed32(bytes, 1);
  write_contents(directory.file(), bytes);
  const auto info = check_snapshot(directory.file());
  REQUIRE_FALSE(info.has_value());
  CHECK(has(info.error().message, "pre-release format"));
}

}  // namespace skiff::store::testing::format_test
