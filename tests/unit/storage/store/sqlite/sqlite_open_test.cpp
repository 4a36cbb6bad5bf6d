// Tests opening copied, truncated and modified files, and unusable paths.
#include <sys/vfs.h>

#include <catch2/catch_test_macros.hpp>

#include "sqlite/sqlite_open.hpp"
#include "unit/storage/store/machine.hpp"

namespace skiff::store::testing::sqlite_open_test {
namespace {

namespace fs = std::filesystem;

// Leaves `machine`'s directory as a crash after `writes` commits would.
void crash_after(Machine& machine, int writes) {
  REQUIRE(machine.start().has_value());
  for (int i = 0; i < writes; ++i) {
    REQUIRE(machine.commit(put("/" + std::to_string(i), std::string(900, 'v'))).has_value());
  }
  machine.crash();
}

}  // namespace

TEST_CASE("a truncated database is detected") {
  Directory directory;
  Machine machine(directory.file());
  const std::string path = machine.options.path;
  const std::string wal = path + "-wal";
  crash_after(machine, 100);
  REQUIRE(fs::exists(wal));
  SECTION("without its write-ahead log") {
    fs::remove(wal);
    const std::string message = message_of(machine.start());
    CHECK(has(message, "was copied without " + wal));
    // Nothing was altered: with the file back it is whole.
    CHECK(message_of(machine.start()) == message);
  }
  SECTION("and may be accepted as it is") {
    fs::remove(wal);
    fs::remove(path + "-mark");
    write_contents(wal, "\n");
    REQUIRE(machine.start().has_value());
    machine.stop();
  }
  SECTION("the write-ahead log alone") {
    fs::remove(path);
    CHECK(has(message_of(machine.start()), "without its database " + path));
    CHECK(fs::file_size(wal) > 100'000);
    CHECK_FALSE(fs::exists(path));
  }
  SECTION("an older write-ahead log") {
    const std::string old = file_contents(wal);
    REQUIRE(machine.start().has_value());
    machine.stop();
    CHECK_FALSE(fs::exists(wal));  // closed cleanly
    crash_after(machine, 200);
    write_contents(wal, old);
    CHECK(has(message_of(machine.start()), "was already on disk"));
  }
}

TEST_CASE(
    "a write-ahead log that was cut or altered is noticed where acknowledged writes are lost") {
  Directory directory;
  Machine machine(directory.file());
  const std::string path = machine.options.path;
  const std::string wal = path + "-wal";
  crash_after(machine, 60);
  std::string bytes = file_contents(wal);
  // Space for the next appends is preallocated after the last frame.
  constexpr std::size_t kHead = 32;
  constexpr std::size_t kFrame = 24 + 4096;
  const std::size_t used = bytes.find_last_not_of('\0') + 1 - kHead;
  bytes.resize(kHead + (used + kFrame - 1) / kFrame * kFrame);
  const std::string mark = file_contents(path + "-mark");
  const std::string database = file_contents(path);
  REQUIRE(mark.size() >= 24);
  const auto put_back = [&] {
    write_contents(path, database);
    write_contents(path + "-mark", mark);
  };
  SECTION("cut in a frame") {
    for (const std::size_t cut : {bytes.size() - 1, bytes.size() / 2, std::size_t{33}}) {
      put_back();
      write_contents(wal, bytes.substr(0, cut));
      INFO("cut to " << cut << " of " << bytes.size());
      CHECK(has(message_of(machine.start()), "was already on disk"));
    }
  }
  SECTION("a flipped bit") {
    for (const std::size_t at : {std::size_t{3}, std::size_t{40}, bytes.size() / 2}) {
      put_back();
      std::string altered = bytes;
      altered[at] = static_cast<char>(altered[at] ^ 4);
      write_contents(wal, altered);
      INFO("altered at " << at);
      CHECK(has(message_of(machine.start()), "was already on disk"));
    }
  }
  SECTION("a torn frame behind the last acknowledged write is nothing") {
    write_contents(wal, bytes + bytes.substr(bytes.size() - 3000));
    REQUIRE(machine.start().has_value());
    CHECK(machine.store->get("/59").has_value());
    machine.stop();
  }
  SECTION("and may be accepted") {
    write_contents(wal, bytes.substr(0, bytes.size() / 2));
    REQUIRE_FALSE(machine.start().has_value());
    fs::remove(path + "-mark");
    REQUIRE(machine.start().has_value());
    CHECK(machine.store->get("/5").has_value());
    CHECK_FALSE(machine.store->get("/59").has_value());
    machine.stop();
  }
  SECTION("a torn mark says nothing") {
    write_contents(path + "-mark", mark.substr(0, 20) + "abcd");
    REQUIRE(machine.start().has_value());
    machine.stop();
  }
}

TEST_CASE("network filesystems are known by name") {
  CHECK(network_filesystem(0x6969) == "NFS");
  CHECK(network_filesystem(0xFF534D42) == "SMB");
  CHECK(network_filesystem(static_cast<std::int32_t>(0xFE534D42)) == "SMB");
  CHECK(network_filesystem(0x01021997) == "9p");
  CHECK(network_filesystem(0xEF53).empty());      // ext4
  CHECK(network_filesystem(0x01021994).empty());  // tmpfs
  CHECK(network_filesystem_of("/proc/none").empty());
}

TEST_CASE("a file system without locks is rejected with a clear error") {
  Directory directory;
  Machine machine(directory.file());
  auto disk = std::make_shared<DiskState>();
  disk->fail_locks = SQLITE_IOERR_LOCK;
  const auto opened = SqliteFile::open(machine.options, disk);
  REQUIRE_FALSE(opened.has_value());
  CHECK(has(opened.error().message, "choose a data directory on a local disk"));
}

}  // namespace skiff::store::testing::sqlite_open_test
