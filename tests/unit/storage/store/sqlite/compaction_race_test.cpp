// A read that overlaps a compaction is either complete or fails as expired.
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "skiff/lib/base/scope_exit.hpp"
#include "unit/storage/store/machine.hpp"

namespace skiff::store::testing::compaction_race_test {
namespace {

constexpr Revision kSnapshotRevision = 1'000'000;

// Compares Log::compacted() at each commit with what has been dropped. Used on the writer thread.
struct CommitObserver {
  const Log* log = nullptr;
  Revision dropped = 0;
  int early_commits = 0;
} observer;

int observe_connection(sqlite3* db, char**, const sqlite3_api_routines*) {
  const auto on_row = [](void*, int operation, const char*, const char* table, sqlite3_int64 row) {
    if (operation == SQLITE_DELETE && table == std::string_view("history"))
      observer.dropped = row / 2;
    if (operation == SQLITE_INSERT && row == kSnapshotRevision) observer.dropped = row;
  };
  const auto on_commit = [](void*) {
    if (observer.dropped != 0 && observer.log->compacted() < observer.dropped)
      ++observer.early_commits;
    return 0;
  };
  sqlite3_update_hook(db, on_row, nullptr);
  sqlite3_commit_hook(db, on_commit, nullptr);
  return SQLITE_OK;
}

// Compacts the log between a watch's read of the records and that of their previous versions.
class CompactingLog final : public Log {
 public:
  CompactingLog(std::unique_ptr<Log> log, Revision target)
      : log_(std::move(log)), target_(target) {}

  Task<Result<std::vector<Record>>> superseded_by(std::vector<Record> records) override {
    SKIFF_CO_CHECK(co_await log_->compact(target_));
    co_return co_await log_->superseded_by(std::move(records));
  }
  Task<Result<Recovered>> replay(std::function<void(Record)> each) override {
    return log_->replay(std::move(each));
  }
  Task<Result<void>> append(Records records) override { return log_->append(std::move(records)); }
  Task<Result<std::vector<Record>>> history(Range range, Revision after, Revision until,
                                            std::size_t limit) override {
    return log_->history(std::move(range), after, until, limit);
  }
  Task<Result<std::vector<Record>>> state(Range range, Revision at, std::size_t limit) override {
    return log_->state(std::move(range), at, limit);
  }
  Revision compacted() const override { return log_->compacted(); }
  Task<Result<void>> sync() override { return log_->sync(); }
  Task<Result<void>> compact(Revision revision) override { return log_->compact(revision); }
  Task<Result<void>> close() override { return log_->close(); }

 private:
  std::unique_ptr<Log> log_;
  Revision target_;
};

}  // namespace

TEST_CASE("the compacted revision advances before versions disappear", "[compaction]") {
  observer = {};
  const auto extension = reinterpret_cast<void (*)()>(observe_connection);
  REQUIRE(sqlite3_auto_extension(extension) == SQLITE_OK);
  const ScopeExit unregister([&] { sqlite3_cancel_auto_extension(extension); });
  Directory directory;
  Machine machine(directory.file());
  machine.options.durability = Durability::relaxed;
  machine.options.history_bytes = 20'000;
  REQUIRE(machine.start().has_value());
  observer.log = machine.log;
  SECTION("by retention") {
    for (int i = 0; i < 1500; ++i)
      REQUIRE(machine.commit(put("/a", std::string(400, 'x'))).has_value());
  }
  SECTION("by a snapshot") {
    auto item = std::make_shared<Item>();
    item->key = "/a";
    item->modified = kSnapshotRevision;
    Record record;
    record.item = item;
    REQUIRE(machine.loop.run(machine.log->replace({.revision = kSnapshotRevision}, {record}))
                .has_value());
  }
  machine.stop();
  CHECK(observer.dropped > 0);
  CHECK(observer.early_commits == 0);
}

TEST_CASE("a resumed watch expires if its history is compacted while it is loaded",
          "[compaction]") {
  Directory directory;
  Machine machine(directory.file());
  REQUIRE(machine.start().has_value());
  const Revision created = machine.commit(put("/a", "1")).value()->modified;
  const Revision updated = machine.commit(put("/a", "2")).value()->modified;
  machine.stop();
  const bool expires = GENERATE(false, true);
  Loop& loop = machine.loop;
  auto log = std::make_unique<CompactingLog>(open_sqlite_log(loop.env(), machine.options).value(),
                                             expires ? updated : created);
  machine.store = loop.run(Store::open(loop.env(), std::move(log), {})).value();
  WatchOptions options;
  options.after = created;
  const auto watch = machine.store->watch(options).value();
  const auto events = loop.run(watch->next());
  REQUIRE(events.has_value() == !expires);
  if (expires) CHECK(events.error().code == Code::expired);
  machine.stop();
}

}  // namespace skiff::store::testing::compaction_race_test
