// Damages the database of a single server. What is served afterwards must be what was written,
// except for the losses that are reported.
#include <fcntl.h>
#include <sys/resource.h>

#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <csignal>

#include "skiff/lib/base/scope_exit.hpp"
#include "sqlite/raw_pages.hpp"
#include "unit/storage/store/sqlite/box.hpp"

namespace skiff::store::testing::sqlite_repair_test {
namespace {

using namespace single_server;

// `earlier` is what the file once contained.
void damage_at_random(Random& random, const std::string& path, const std::string& earlier) {
  const std::string bytes = file_contents(path);
  // Most of a page is values or unused, so half of the faults go to its header.
  std::size_t at = random.below(bytes.size());
  if (random.below(2) == 0) at = std::min(at / 4096 * 4096 + random.below(24), bytes.size() - 1);
  const std::uint64_t kind = random.below(12);
  UNSCOPED_INFO("fault " << kind << " at " << at << " of " << path);
  if (kind < 7) {
    overwrite(path, at, std::string(1, static_cast<char>(bytes[at] ^ 1 << random.below(8))));
  } else if (kind == 7) {
    overwrite(path, at / 4096 * 4096, std::string(4096, '\0'));
  } else if (kind == 8) {  // a write that went to the wrong place
    overwrite(path, at / 512 * 512, bytes.substr(random.below(bytes.size()) / 512 * 512, 512));
  } else if (kind == 9) {
    fs::resize_file(path, at);
  } else {  // a torn write: the rest of the page is erased flash, or as it was earlier
    const std::size_t from = at / 512 * 512;
    const std::size_t size = std::min(4096 - from % 4096, bytes.size() - from);
    std::string rest = kind == 10 ? "" : earlier.substr(std::min(from, earlier.size()), size);
    rest.resize(size, '\xFF');
    overwrite(path, from, rest);
  }
}

// Returns whether the server starts.
bool damage_while_stopped(std::uint64_t seed) {
  CAPTURE(seed);
  SeededRandom random(seed);
  Directory directory;
  Box box(directory);
  box.fill(random);
  const bool crashed = random.below(2) == 0;
  if (crashed) box.write(put("/maps/last", "v"));
  const State expected = box.state();
  crashed ? box.crash() : box.stop();
  damage_at_random(random, directory.file(crashed && random.below(4) == 0 ? "db-wal" : "db"),
                   box.earlier);
  box.salvage(expected);
  if (!box.start()) return false;
  const State found = box.state();
  const std::optional<Repair> repair = box.database().repair_at_start();
  CHECK(std::ranges::includes(expected, found));
  CHECK(expected.size() - found.size() == (repair ? repair->dropped.size() : 0));
  for (const auto& entry : expected)
    CHECK((found.contains(entry.first) || entry.first.starts_with("/events/")));
  return true;
}

// Returns whether the check found the damage.
bool damage_while_running(std::uint64_t seed) {
  CAPTURE(seed);
  SeededRandom random(seed);
  Directory directory;
  Box box(directory);
  box.fill(random);
  box.churn(random, 2);
  REQUIRE(box.loop.run(box.log->sync()).has_value());
  damage_at_random(random, directory.file(random.below(4) == 0 ? "db-wal" : "db"), box.earlier);
  const bool found = box.check_finds_damage();
  if (found) REQUIRE(box.repair_now().has_value());
  box.write(put("/maps/last", "v"));
  const State expected = box.state();
  random.below(2) == 0 ? box.crash() : box.stop();
  box.must_start();
  CHECK(box.state() == expected);
  return found;
}

void damage_with_seeds(std::uint64_t first, std::uint64_t count) {
  std::uint64_t started = 0;
  std::uint64_t repaired = 0;
  for (std::uint64_t seed = first; seed < first + count; ++seed) {
    started += damage_while_stopped(seed) ? 1 : 0;
    repaired += damage_while_running(seed) ? 1 : 0;
  }
  CAPTURE(started, repaired);
  if (count >= 100) WARN(started << " started without a check; it repaired " << repaired);
  CHECK((started > 0 && started < count && repaired > 0));
}

// Files cannot grow beyond one page while it exists.
auto fill_disk() {
  rlimit limit{};
  ::getrlimit(RLIMIT_FSIZE, &limit);
  const rlimit small{4096, limit.rlim_max};
  const auto handler = std::signal(SIGXFSZ, SIG_IGN);
  ::setrlimit(RLIMIT_FSIZE, &small);
  return ScopeExit([limit, handler] {
    ::setrlimit(RLIMIT_FSIZE, &limit);
    std::signal(SIGXFSZ, handler);
  });
}

// Damages the root page of the table `history`, which follows that of `records`.
void zero_history_root(const std::string& path) {
  overwrite(path, 3 * 4096, std::string(4096, '\0'));
}

}  // namespace

TEST_CASE("repair: a start drops a damaged Event, reports it and keeps the file") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  State expected = box.state();
  const Revision before = box.store->revision();
  box.stop();
  flip(directory.file(), "first event");
  flip(directory.file(), "superseded value");
  box.must_start();
  expected.erase("/events/a");
  CHECK(box.state() == expected);
  CHECK(box.database().repair_at_start().value().dropped == std::vector<std::string>{"/events/a"});
  CHECK(has(file_contents(box.kept + "/db"), "girst event"));
  CHECK(!has(file_contents(directory.file()), "/secrets/asecret"));  // still encrypted
  CHECK(box.store->watch({.after = before}).error().code == Code::expired);
  box.restart();
  CHECK(box.state() == expected);
  CHECK(!box.database().repair_at_start());
}

TEST_CASE("repair: a start refuses any other loss, and changes nothing") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  REQUIRE(box.commit(put("/dvents/a", "not volatile")).has_value());
  box.stop();
  SECTION("an object") { flip(directory.file(), "current value"); }
  SECTION("a key that becomes an Event's") { flip(directory.file(), "/dvents/a", 1); }
  SECTION("the key of an Event") { flip(directory.file(), "/events/a", 1); }
  flip(directory.file(), "second event");
  const std::string damaged = file_contents(directory.file());
  CHECK(has(message_of(box.start()), "is corrupt"));
  CHECK(file_contents(directory.file()) == damaged);
  CHECK(!fs::exists(box.kept));
}

TEST_CASE("repair: a row that the digest does not cover cannot turn into a deletion") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  box.write(put("/maps/first", "v"));
  box.write(put("/maps/new", "new value"));
  box.crash();
  mark_as_deletion(directory.file(), "new value");
  CHECK(has(message_of(box.start()), "does not match its checksum"));
}

TEST_CASE("repair: damaged history is dropped, and compaction continues") {
  SeededRandom random(1);
  Directory directory;
  Box box(directory);
  box.fill(random);
  const Revision before = box.store->revision();
  State expected = box.state();
  SECTION("at a start") {
    box.stop();
    zero_history_root(directory.file());
    box.must_start();
    CHECK(box.database().repair_at_start().value().dropped.empty());
  }
  SECTION("when compaction finds it") {
    box.stop();
    const std::string bytes = file_contents(directory.file());
    REQUIRE(bytes[3 * 4096] == 5);  // an interior page, with the number of its last child
    const auto last = static_cast<unsigned char>(bytes[3 * 4096 + 11]);
    overwrite(directory.file(), (last - 1U) * 4096, std::string(4096, '\0'));
    box.must_start();
    box.churn(random, 50);
    CHECK(!box.loop.run(box.log->compact(0)));
    REQUIRE(box.database().is_damaged());
    expected = box.state();
    REQUIRE(box.repair_now().has_value());
  }
  CHECK(box.state() == expected);
  CHECK(box.loop.run(box.store->get_at("/maps/1", before - 1)).error().code == Code::expired);
  box.churn(random, 50);
  CHECK(box.loop.run(box.log->compact(0)).has_value());
  CHECK(!box.database().is_damaged());
}

TEST_CASE("repair: an intact history is kept") {
  SeededRandom random(1);
  Directory directory;
  Box box(directory);
  box.write_samples();
  const Revision first = box.store->get("/maps/a").value()->created;
  box.stop();
  box.fill(random);
  box.write(put("/maps/a", "newest value"));
  box.write(put("/events/c", "third event"));
  box.restart();
  const auto versions = [&] {
    std::vector<std::string> out;
    const auto records = box.loop.run(box.store->history(Range::prefix("/maps/"), first - 1, 0, 0));
    for (const Record& record : records.value()) out.push_back(record.item->value);
    return out;
  };
  const std::vector<std::string> before = versions();
  SECTION("at a start") {
    box.stop();
    flip(directory.file(), "third event");
    box.must_start();
    CHECK(box.database().repair_at_start().value().history_kept);
  }
  SECTION("from memory") {
    flip(directory.file(), "newest value");
    REQUIRE(box.check_finds_damage());
    CHECK(box.repair_now().value().history_kept);
  }
  CHECK(versions() == before);
  box.churn(random, 50);
  REQUIRE(box.loop.run(box.log->compact(0)).has_value());
  const State expected = box.state();
  box.restart();
  CHECK(box.state() == expected);
  CHECK(!box.check_finds_damage());
}

TEST_CASE("repair: a crash or a failure after any step loses no write") {
  const int failing_step = GENERATE(1, 2, 3, 4, 5);
  const bool crash = GENERATE(false, true);
  CAPTURE(failing_step, crash);
  Directory directory;
  Box box(directory);
  int steps = 0;
  Directory copy;  // as a crash would leave the files
  box.between_repair_steps = [&]() -> Result<void> {
    if (++steps != failing_step) return {};
    fs::copy(directory.file(""), copy.file(""));
    return unavailable("injected");
  };
  box.write_samples();
  box.write(put("/maps/only-in-the-wal", "v"));
  box.write(erase("/maps/a"));
  REQUIRE(!box.repair_now());
  if (crash) {
    const State expected = box.state();
    box.crash();
    box.options.path = copy.file();
    box.must_start();
    CHECK(box.state() == expected);
    CHECK(!fs::exists(box.options.path + ".new"));
    return;
  }
  CHECK(box.commit(put("/maps/after-the-failure", "v")).has_value() == (failing_step < 4));
  if (failing_step >= 4) REQUIRE(box.repair_now().has_value());
  box.write(put("/maps/last", "v"));
  const State expected = box.state();
  box.crash();
  box.must_start();
  CHECK(box.state() == expected);
}

TEST_CASE("repair: on a full disk, a server starts without writes, and is repaired later") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  State expected = box.state();
  expected.erase("/events/a");
  box.stop();
  flip(directory.file(), "first event");
  Result<void> started;
  {
    const auto full = fill_disk();
    started = box.start();
  }
  REQUIRE(message_of(started) == "");
  CHECK(box.state() == expected);
  CHECK(box.database().is_damaged());
  CHECK(!box.commit(put("/maps/b", "v")));
  CHECK(!fs::exists(directory.file("db.new")));
  CHECK(box.repair_now().value().dropped.size() == 1);
  box.write(put("/maps/b", "v"));
  box.restart();
  CHECK(box.state().size() == expected.size() + 1);
}

TEST_CASE("repair: paged-out values come from whichever copy is intact") {
  const bool in_page_file = GENERATE(false, true);
  const bool in_database = GENERATE(false, true);
  CAPTURE(in_page_file, in_database);
  const std::string large = std::string(9000, 'x') + "large value" + std::string(600'000, 'x');
  Directory directory;
  Directory pages;
  Box box(directory);
  box.store_options.paging = {pages.file(""), std::make_shared<ToyEncryptor>(' '), 0};
  box.must_start();
  box.write(put("/maps/large", large));
  box.restart();
  for (int i = 0; i < 2; ++i) box.loop.run(to_end(box.store->page_out()));
  REQUIRE(box.loop.metrics.gauge("skiff_store_paged_out_bytes", "").value() > 0);
  if (in_database) flip(directory.file(), "large value");
  for (const auto& fd : fs::directory_iterator("/proc/self/fd")) {
    std::error_code closed;
    if (in_page_file && fs::read_symlink(fd, closed).parent_path() == fs::canonical(pages.file("")))
      overwrite(fd.path(), 0, "?");
  }
  const Result<Repair> repaired = box.repair_now();
  REQUIRE(repaired.has_value() == !(in_page_file && in_database));
  if (!repaired) return;
  box.restart();
  CHECK(box.store->get("/maps/large").value()->value == large);
}

namespace {

Task<void> write_until(Store* store, std::string name, const bool* done, int* failures) {
  for (int i = 0; !*done; ++i) {
    Op op = put(fmt::format("/maps/{}{}", name, i % 300), std::string(500, 'v'));
    if (!co_await store->commit_one(std::move(op))) ++*failures;
  }
}

// Runs `step` ten times while three clients write, and then crashes.
void repeat_under_load(Box& box, const std::function<Task<bool>()>& step) {
  bool done = false;
  int failures = 0;
  const auto repeat = [&]() -> Task<void> {
    for (int i = 0; i < 10; ++i) failures += co_await step() ? 0 : 1;
    done = true;
  };
  for (const char* name : {"a", "b", "c"})
    box.loop.spawn(write_until(box.store.get(), name, &done, &failures));
  box.loop.run(to_end(repeat()));
  CHECK(failures == 0);
  const State expected = box.state();
  box.crash();
  box.must_start();
  CHECK(box.state() == expected);
}

}  // namespace

TEST_CASE("repair: concurrent writes wait, and none is lost") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  repeat_under_load(box, [&]() -> Task<bool> {
    co_return (co_await box.database().repair(box.store.get())).has_value();
  });
}

TEST_CASE("repair: a check of a healthy database finds nothing and writes nothing") {
  SeededRandom random(1);
  Directory directory;
  Box box(directory);
  box.options.history_bytes = 256U << 10U;  // a check's duration depends on it
  box.options.durability = GENERATE(Durability::full, Durability::relaxed);
  box.fill(random);
  box.write(put("/maps/a", "v"));
  const std::uint64_t written = box.disk->bytes_written;
  CHECK(!box.check_finds_damage());
  CHECK(box.disk->bytes_written == written);
  repeat_under_load(box, [&]() -> Task<bool> {
    co_return co_await box.database().check(CheckScope::all) && !box.database().is_damaged();
  });
}

// SQLite then overwrites frames of the write-ahead log, and ends by rewriting their headers.
TEST_CASE("repair: a transaction that exceeds the cache is in the file without a sync") {
  Directory directory;
  MeteredVfs vfs(std::make_shared<DiskState>());
  sqlite3* db = nullptr;
  const ScopeExit close([&] { sqlite3_close(db); });
  constexpr int kFlags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE;
  REQUIRE(sqlite3_open_v2(directory.file().c_str(), &db, kFlags, vfs.name()) == SQLITE_OK);
  constexpr const char* kSql =
      "PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL; PRAGMA cache_size=10; BEGIN; "
      "CREATE TABLE t(v); INSERT INTO t VALUES(zeroblob(200000)); "
      "UPDATE t SET v=randomblob(200000); COMMIT";
  REQUIRE(sqlite3_exec(db, kSql, nullptr, nullptr, nullptr) == SQLITE_OK);
  const UniqueFd wal(::open(directory.file("db-wal").c_str(), O_RDONLY | O_CLOEXEC));
  CHECK(scan_wal(wal.get()).recoverable == vfs.wal_end().frames);
}

TEST_CASE("repair: a check finds each kind of damage, and memory replaces it") {
  Directory directory;
  Box box(directory);
  box.write_samples();
  box.write(put("/maps/b", "old frame"));
  box.write(put("/maps/c", "v"));
  const std::string path = directory.file();
  SECTION("a record") {
    box.restart();
    flip(path, "current value");
  }
  SECTION("the history") {
    SeededRandom random(1);
    box.churn(random, 50);
    REQUIRE(box.loop.run(box.log->compact(0)).has_value());
    box.restart();
    flip(path, "superseded value");
  }
  SECTION("the header") { flip(path, "SQLite format"); }
  SECTION("a frame that a later one replaces") {
    const char salt = file_contents(path + "-wal").at(40);
    overwrite(path + "-wal", 40, std::string(1, static_cast<char>(~salt)));
  }
  SECTION("a removed file") { fs::remove(path); }
  SECTION("a removed write-ahead log") { fs::remove(path + "-wal"); }
  REQUIRE(box.check_finds_damage());
  const State expected = box.state();
  REQUIRE(box.repair_now().has_value());
  CHECK(!box.check_finds_damage());
  box.crash();
  box.must_start();
  CHECK(box.state() == expected);
}

TEST_CASE("repair: random damage serves no wrong data, and no loss is silent") {
  damage_with_seeds(1, 25);
}

TEST_CASE("repair: random damage, with many seeds", "[.seeds]") {
  for (std::uint64_t first = 100; first < 600; first += 100) {
    DYNAMIC_SECTION(first) { damage_with_seeds(first, 100); }
  }
}

}  // namespace skiff::store::testing::sqlite_repair_test
