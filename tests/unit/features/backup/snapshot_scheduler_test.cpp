// Tests scheduled snapshots in virtual time, and building databases from records.
#include <boost/asio/io_context.hpp>
#include <catch2/catch_test_macros.hpp>
#include <filesystem>
#include <fstream>

#include "restore.hpp"
#include "skiff/storage/store/cluster_version.hpp"
#include "skiff/storage/store/history_fork.hpp"
#include "snapshot.hpp"

namespace skiff::backup::snapshot_scheduler_test {
namespace {

namespace fs = std::filesystem;
using store::SnapshotInfo;

class Fixture {
 public:
  Fixture() : env{io.get_executor(), &clock, &random, &metrics, &blocking} {
    directory = fs::temp_directory_path() / ("skiff-snapshots-" + random.uuid());
    fs::create_directories(directory);
  }
  ~Fixture() {
    group.cancel();
    run(group.join());
    if (store) run(close(store.get()));
    fs::remove_all(directory);
  }
  Fixture(const Fixture&) = delete;
  Fixture& operator=(const Fixture&) = delete;

  template <class T>
  T run(Task<T> task) {
    std::optional<T> out;
    asio::co_spawn(io, std::move(task), [&](std::exception_ptr error, T value) {
      if (error) std::rethrow_exception(error);
      out.emplace(std::move(value));
    });
    while (!out) step();
    return std::move(*out);
  }
  void run(Task<void> task) {
    bool done = false;
    asio::co_spawn(io, std::move(task), [&](std::exception_ptr error) {
      if (error) std::rethrow_exception(error);
      done = true;
    });
    while (!done) step();
  }
  void step() {
    io.restart();
    if (io.poll_one() == 0 && !clock.advance_to_next()) io.run_one_for(10ms);
  }
  void advance(Duration d) { clock.run_for(io, d); }

  void open(std::unique_ptr<store::Log> log) {
    store::StoreOptions options;
    store = run(store::Store::open(env, std::move(log), options)).value();
  }
  store::Revision put(std::string key) {
    store::Op op;
    op.key = std::move(key);
    op.value = "{}";
    std::vector<store::Op> ops;
    ops.push_back(std::move(op));
    return run(store->commit(std::move(ops))).front().value()->modified;
  }
  SnapshotSchedulerOptions options(Duration every, std::size_t keep) {
    SnapshotSchedulerOptions o;
    o.directory = directory.string() + "/kept";
    o.created = directory.string() + "/created";
    o.every = every;
    o.keep = keep;
    o.recheck = [](const std::string& path) -> Result<void> {
      SKIFF_CHECK(store::check_snapshot(path));
      return {};
    };
    o.local_keys = [] { return LocalKeys(); };
    return o;
  }
  SnapshotScheduler::Save saving() {
    return [this](std::string path, unsigned min_free_percent) -> Task<Result<SnapshotInfo>> {
      if (failing) return reject();
      store::SnapshotOptions how;
      how.min_free_percent = min_free_percent;
      return store::save_snapshot(env, *store, std::move(path), how);
    };
  }
  std::vector<std::string> kept() { return list_snapshots(directory.string() + "/kept"); }

  asio::io_context io;
  VirtualClock clock;
  SystemRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{0};
  Env env;
  TaskGroup group{io.get_executor()};
  fs::path directory;
  std::unique_ptr<store::Store> store;
  bool failing = false;

 private:
  static Task<void> close(store::Store* s) { (co_await s->close()).value(); }
  static Task<Result<SnapshotInfo>> reject() {
    co_return Error{Code::unavailable, "the disk is full"};
  }
};

TEST_CASE("snapshots are saved on schedule and pruned afterwards") {
  Fixture b;
  b.open(store::make_memory_log());
  b.put("/a");
  SnapshotScheduler snapshotter(b.env, b.options(1h, 2), b.saving(),
                                [&] { return b.store->revision(); });
  b.group.spawn("snapshots", snapshotter.run());
  b.advance(1min);
  REQUIRE(b.kept().size() == 1);
  const std::string first = b.kept().front();
  b.advance(3h);
  CHECK(b.kept().size() == 1);  // nothing changed
  b.put("/b");
  b.advance(1h);
  CHECK(b.kept().size() == 2);
  b.put("/c");
  b.failing = true;
  b.advance(1h);
  CHECK(b.kept().size() == 2);
  CHECK(b.kept().front() == first);  // pruning waits for a new snapshot
  const auto report = b.run(snapshotter.report()).value();
  CHECK(report.error == "the disk is full");
  CHECK(report.items.size() == 2);
  b.failing = false;
  b.advance(15min);  // sooner than the schedule
  CHECK(b.kept().size() == 2);
  CHECK(b.kept().front() != first);
}

TEST_CASE("the snapshot schedule continues after a restart") {
  Fixture b;
  b.open(store::make_memory_log());
  b.put("/a");
  {
    SnapshotScheduler before(b.env, b.options(6h, 5), b.saving(),
                             [&] { return b.store->revision(); });
    REQUIRE(b.run(before.take(false)).has_value());
  }
  b.advance(5h);
  b.put("/b");
  SnapshotScheduler after(b.env, b.options(6h, 5), b.saving(), [&] { return b.store->revision(); });
  b.group.spawn("snapshots", after.run());
  b.advance(30min);
  CHECK(b.kept().size() == 1);
  b.advance(40min);
  CHECK(b.kept().size() == 2);
}

TEST_CASE("a snapshot from the future does not stop those of a server that restarts often") {
  Fixture b;
  b.open(store::make_memory_log());
  const auto run_for = [&](Duration uptime) {
    b.put("/" + b.random.uuid());
    SnapshotScheduler scheduler(b.env, b.options(24h, 5), b.saving(),
                                [&] { return b.store->revision(); });
    TaskGroup running(b.io.get_executor());
    running.spawn("snapshots", scheduler.run());
    b.advance(uptime);
    running.cancel();
    b.advance(1s);
    return b.kept().size();
  };
  b.clock.jump_wall(1000h);
  REQUIRE(run_for(1min) == 1);
  b.clock.jump_wall(-1000h);
  CHECK(run_for(1min) == 1);
  CHECK(run_for(8h) == 2);
}

TEST_CASE("the schedule and the order of snapshots survive clock steps") {
  Fixture b;
  b.open(store::make_memory_log());
  b.put("/a");
  SnapshotScheduler snapshotter(b.env, b.options(24h, 2), b.saving(),
                                [&] { return b.store->revision(); });
  b.group.spawn("snapshots", snapshotter.run());
  b.advance(1min);
  b.put("/b");
  b.clock.jump_wall(25h);
  b.advance(1min);
  CHECK(b.kept().size() == 2);
  const store::Revision newest = b.put("/c");
  b.clock.jump_wall(-b.clock.wall().time_since_epoch());
  b.advance(24h);
  REQUIRE(b.kept().size() == 2);
  CHECK(SnapshotName::parse(b.kept().back())->revision == newest);
}

TEST_CASE("damaged snapshots displace no intact one, and do not accumulate") {
  Fixture b;
  b.open(store::make_memory_log());
  SnapshotScheduler scheduler(b.env, b.options(0s, 2), b.saving(),
                              [&] { return b.store->revision(); });
  const auto take = [&] { return b.run(scheduler.take(false)).value().path; };
  const std::string intact = take();
  for (int i = 0; i < 6; ++i) fs::resize_file(take(), 20);
  take();
  CHECK(fs::exists(intact));
  CHECK(b.kept().size() == 4);
  take();
  CHECK_FALSE(fs::exists(intact));
  CHECK(b.kept().size() == 2);
}

TEST_CASE("snapshots that lack a volume do not displace the last ones that have it") {
  Fixture b;
  b.open(store::make_memory_log());
  SnapshotContents contents;
  SnapshotSchedulerOptions options = b.options(0s, 2);
  options.owner = "node-1";
  options.encrypt = [&](const std::string& from, const std::string& to) {
    fs::copy_file(from, to);
    return Result<std::optional<SnapshotContents>>(std::optional(contents));
  };
  SnapshotScheduler scheduler(b.env, options, b.saving(), [&] { return b.store->revision(); });
  std::vector<std::string> names;
  const auto take = [&](int count, SnapshotContents with) {
    contents = std::move(with);
    for (int i = 0; i < count; ++i)
      names.push_back(fs::path(b.run(scheduler.take(false)).value().path).filename());
  };
  const VolumeEntry one{"one", "", "gone"}, two{"two", "", "gone"};
  take(3, {.volumes = {one, two}});
  take(3, {.volumes = {two}, .failed = {one}});
  CHECK(scheduler.failure() == "the snapshot lacks volume one: gone");
  take(3, {.omitted = {two}, .failed = {one}});
  CHECK(b.kept() == std::vector{names[1], names[2], names[4], names[5], names[7], names[8]});
  take(1, {.volumes = {one}});  // the other was deleted
  CHECK(b.kept() == std::vector{names[2], names[8], names[9]});
  CHECK(scheduler.failure().empty());
}

TEST_CASE("a new cluster gets its first snapshots sooner, and none without a change") {
  Fixture b;
  b.open(store::make_memory_log());
  SnapshotSchedulerOptions options = b.options(12h, 5);
  options.first_intervals = {1min, 15min};
  store::Revision changed = 0;
  options.changes = [&](store::Revision after) -> Task<Changes> {
    co_return changed > after ? Changes::some : Changes::none;
  };
  const auto run_for = [&](Duration uptime) {
    b.put("/lease");
    SnapshotScheduler scheduler(b.env, options, b.saving(), [&] { return b.store->revision(); });
    TaskGroup running(b.io.get_executor());
    running.spawn("snapshots", scheduler.run());
    b.advance(uptime);
    running.cancel();
    b.advance(1s);
    return b.kept().size();
  };
  CHECK(run_for(30s) == 0);
  CHECK(run_for(2min) == 1);
  changed = b.put("/a");
  CHECK(run_for(20min) == 2);
  changed = b.put("/b");
  CHECK(run_for(5h) == 2);
  CHECK(run_for(5h) == 2);
  CHECK(run_for(5h) == 3);
  CHECK(run_for(40h) == 3);
}

TEST_CASE("retained snapshots stay within their bytes, and leave the disk some space") {
  Fixture b;
  b.open(store::make_memory_log());
  SnapshotSchedulerOptions options = b.options(0s, 5);
  const auto take = [&] {
    SnapshotScheduler scheduler(b.env, options, b.saving(), [&] { return b.store->revision(); });
    return b.run(scheduler.take(false));
  };
  options.min_free_percent = 100;
  CHECK(!take());
  CHECK(fs::is_empty(options.directory));
  options.min_free_percent = 0;
  options.max_bytes = 2 * take().value().bytes;
  for (int i = 0; i < 3; ++i) REQUIRE(take().has_value());
  CHECK(b.kept().size() == 2);
  SECTION("in bytes") { options.max_bytes = 1; }
  SECTION("as a part of the disk") { options.max_disk_percent = 0; }
  REQUIRE(take().has_value());
  options.min_free_percent = 100;
  CHECK(!take());
  CHECK(b.kept().size() == 1);
}

TEST_CASE("the scrubber replaces a damaged snapshot, and keeps only the last such file") {
  Fixture b;
  b.open(store::make_memory_log());
  SnapshotScheduler scheduler(b.env, b.options(0s, 5), b.saving(),
                              [&] { return b.store->revision(); });
  const auto is_damaged = [&] { return b.run(scheduler.check()) && scheduler.has_damaged(); };
  CHECK(!is_damaged());
  REQUIRE(b.run(scheduler.take(false)).has_value());
  std::vector<std::string> paths;
  for (int i = 0; i < 2; ++i) {
    CHECK(!is_damaged());
    paths.push_back(b.directory / "kept" / b.kept().back());
    fs::resize_file(paths.back(), 20);
    REQUIRE(is_damaged());
    REQUIRE(b.run(scheduler.replace_damaged()).has_value());
    CHECK(b.kept().size() == 1);
  }
  CHECK(!fs::exists(paths[0] + ".damaged"));
  CHECK(fs::exists(paths[1] + ".damaged"));
}

TEST_CASE("foreign files are left alone") {
  Fixture b;
  b.open(store::make_memory_log());
  b.put("/a");
  const std::string dir = b.directory.string() + "/kept";
  fs::create_directories(dir);
  for (const char* name : {"mine.snapshot", "skiff-notes.txt", "skiff-2026-r1.snapshot"}) {
    std::ofstream(dir + "/" + name) << "x";
  }
  SnapshotScheduler snapshotter(b.env, b.options(0s, 1), b.saving(),
                                [&] { return b.store->revision(); });
  for (int i = 0; i < 3; ++i) {
    b.advance(1min);
    REQUIRE(b.run(snapshotter.take(false)).has_value());
  }
  CHECK(b.kept().size() == 1);
  for (const char* name : {"mine.snapshot", "skiff-notes.txt", "skiff-2026-r1.snapshot"}) {
    CHECK(fs::exists(dir + "/" + name));
  }
}

TEST_CASE("servers that share a snapshot directory retire only their own snapshots") {
  Fixture b;
  b.open(store::make_memory_log());
  b.put("/a");
  SnapshotSchedulerOptions theirs = b.options(0s, 1);
  theirs.created += "-other";
  const auto take = [&](const SnapshotSchedulerOptions& options, bool temporary) {
    b.advance(1min);
    SnapshotScheduler restarted(b.env, options, b.saving(), [&] { return b.store->revision(); });
    return b.run(restarted.take(temporary)).value().path;
  };
  const std::string others[] = {take(theirs, false), take(theirs, true)};
  const std::string own[] = {take(b.options(0s, 1), true), take(b.options(0s, 1), false)};
  CHECK(fs::exists(take(b.options(0s, 1), false)));
  for (const std::string& path : others) CHECK(fs::exists(path));
  for (const std::string& path : own) CHECK_FALSE(fs::exists(path));
}

TEST_CASE("a restored database continues above all known revisions") {
  Fixture b;
  std::vector<store::Record> records;
  for (const store::Revision at : {7, 3, 5}) {
    auto item = std::make_shared<store::Item>();
    item->key = "/k" + std::to_string(at);
    item->value = "{\"v\":" + std::to_string(at) + "}";
    item->created = item->modified = at;
    store::Record r;
    r.item = std::move(item);
    records.push_back(std::move(r));
  }
  store::SqliteOptions sqlite;
  sqlite.path = b.directory.string() + "/state.db";
  std::vector<store::Record> copy = records;
  REQUIRE(b.run(build_database(b.env, sqlite, std::move(copy), 1000)).has_value());
  b.open(store::open_sqlite_log(b.env, sqlite).value());
  CHECK(b.store->revision() > 1000);
  for (const store::Record& r : records) {
    const auto found = b.store->get(r.item->key);
    REQUIRE(found.has_value());
    CHECK((*found)->value == r.item->value);
    CHECK((*found)->modified == r.item->modified);
  }
  CHECK(b.store->range(store::Range{})->items.size() == 3);
  // Clients of the replaced history must relist.
  store::WatchOptions watch;
  watch.after = 1000;
  CHECK_FALSE(b.store->watch(watch).has_value());
  CHECK(b.put("/new") > 1000);
}

TEST_CASE("a database is built from keys that share a revision, as in a fork from etcd") {
  Fixture b;
  store::SqliteOptions sqlite;
  sqlite.path = b.directory.string() + "/state.db";
  std::vector<store::Record> records;
  for (const char* key : {"/budget", "/pod"})
    records.push_back({std::make_shared<store::Item>(store::Item{key, "{}", 5, 7})});
  REQUIRE(b.run(build_database(b.env, sqlite, records, 7)).has_value());
  CHECK(b.run(read_database(b.env, sqlite)).value().records.size() == 2);
}

TEST_CASE("each restore of a snapshot skips the revisions of the earlier ones") {
  Fixture b;
  store::SqliteOptions sqlite;
  sqlite.path = b.directory.string() + "/state.db";
  REQUIRE(b.run(build_database(b.env, sqlite, {}, 10)).has_value());
  RestoreRequest request;
  request.data_dir = b.directory.string();
  request.path = request.data_dir + "/newer.snapshot";
  ClusterState state;
  state.revision = 5'000'000;
  REQUIRE(write_snapshot(state, request.path, {}, b.clock.wall()).has_value());
  REQUIRE(b.run(restore_snapshot(b.env, request)).has_value());
  const auto restored = b.run(read_database(b.env, sqlite));
  REQUIRE(restored.has_value());
  CHECK(restored->revision > state.revision + 1'000'000'000);
  b.advance(1min);
  SECTION("over a database that the cluster has left behind") {}
  SECTION("without a database") {
    REQUIRE(move_to_backup(sqlite.path, b.clock.wall()).has_value());
  }
  REQUIRE(b.run(restore_snapshot(b.env, request)).has_value());
  CHECK(b.run(read_database(b.env, sqlite)).value().revision > restored->revision + 10'000'000);
}

TEST_CASE("a snapshot of an unsupported cluster version is not restored") {
  Fixture b;
  RestoreRequest request;
  request.data_dir = b.directory / "new";
  request.path = b.directory / "newer.snapshot";
  const store::Item version{std::string(store::kClusterVersionKey), "99", 1, 1};
  ClusterState state;
  state.revision = 1;
  state.records.push_back({std::make_shared<store::Item>(version)});
  REQUIRE(write_snapshot(state, request.path, {}, b.clock.wall()).has_value());
  CHECK_FALSE(b.run(restore_snapshot(b.env, request)).has_value());
  CHECK_FALSE(fs::exists(request.data_dir));
}

TEST_CASE("forks of one state differ, also with a clock that is behind") {
  for (const WallTime now : {WallTime(1min), WallTime(24h * 365 * 60)}) {
    for (const store::Revision known : {59'999'999L, 4'000'000'000'000'000L}) {
      const store::Revision first = store::revision_after_fork(known, now);
      CHECK(first > known + 1'000'000'000);
      CHECK(store::revision_after_fork(known, now + 1s) >= first + 1'000'000);
    }
  }
}

Task<Result<store::Revision>> barrier_unless(const bool* cut_off) {
  if (*cut_off) co_return unavailable("no quorum");
  co_return store::Revision{1};
}

TEST_CASE("the schedule of a server that is cut off fails until it is back") {
  Fixture b;
  b.open(store::make_memory_log());
  bool cut_off = false;
  SnapshotSchedulerOptions options = b.options(1h, 5);
  options.barrier = [&] { return barrier_unless(&cut_off); };
  SnapshotScheduler scheduler(b.env, options, b.saving(), [&] { return b.store->revision(); });
  b.group.spawn("snapshots", scheduler.run());
  b.advance(1min);
  SECTION("with changes") { b.put("/a"); }
  SECTION("without changes") {}
  cut_off = true;
  for (int i = 0; i < 100; ++i) b.advance(1min);
  CHECK(b.kept().size() == 1);
  CHECK(scheduler.failure() == "this server's copy may be out of date: no quorum");
  cut_off = false;
  b.advance(11min);
  CHECK(scheduler.failure().empty());
}

TEST_CASE("an existing snapshot directory keeps its mode") {
  Fixture b;
  b.open(store::make_memory_log());
  const SnapshotSchedulerOptions options = b.options(0s, 1);
  SnapshotScheduler scheduler(b.env, options, b.saving(), [&] { return b.store->revision(); });
  REQUIRE(b.run(scheduler.take(false)).has_value());
  CHECK(fs::status(options.directory).permissions() == fs::perms(0700));
  fs::permissions(options.directory, fs::perms(0755));
  b.put("/a");
  const auto saved = b.run(scheduler.take(false));
  REQUIRE(saved.has_value());
  CHECK(fs::status(options.directory).permissions() == fs::perms(0755));
  CHECK(fs::status(saved->path).permissions() == fs::perms(0600));
}

TEST_CASE("a replaced database is kept") {
  Fixture b;
  const std::string path = b.directory.string() + "/state.db";
  std::ofstream(path) << "x";
  std::ofstream(path + "-wal") << "y";
  const auto name = move_to_backup(path, b.clock.wall());
  REQUIRE(name.has_value());
  CHECK(fs::exists(*name));
  CHECK(fs::exists(*name + "-wal"));
  CHECK_FALSE(fs::exists(path));
  std::ofstream(path) << "restored";
  REQUIRE(move_to_backup(path, b.clock.wall()).has_value());
  CHECK(fs::file_size(*name) == 1);
}

TEST_CASE("snapshots of the same second are listed in the order in which they were taken") {
  Fixture b;
  b.open(store::make_memory_log());
  store::Revision revision = 9;
  SnapshotScheduler scheduler(b.env, b.options(0s, 2), b.saving(), [&] { return revision; });
  REQUIRE(b.run(scheduler.take(false)).has_value());
  revision = 10;
  REQUIRE(b.run(scheduler.take(false)).has_value());
  CHECK(b.kept().back().ends_with("-r10.snapshot"));
}

}  // namespace
}  // namespace skiff::backup::snapshot_scheduler_test
