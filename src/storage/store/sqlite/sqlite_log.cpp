#include "sqlite/sqlite_log.hpp"

#include <unistd.h>

#include <atomic>
#include <set>
#include <span>
#include <thread>

#include "mvcc_store.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/storage/store/history_fork.hpp"
#include "sqlite/sqlite_check.hpp"
#include "sqlite/sqlite_file.hpp"
#include "sqlite/sqlite_open.hpp"
#include "sqlite/sqlite_state_reader.hpp"
#include "stallable_log.hpp"

namespace skiff::store {
namespace {

constexpr int kPauseCompactionPages = 4000;  // WAL size at which compaction waits for a checkpoint
constexpr int kMaxWalPages = 16'000;         // appends wait for it
constexpr int kFinalPassPages = 64;          // few enough to be checkpointed while appends wait
constexpr int kMaxPasses = 4;                // checkpoint passes concurrent with writers
// Maintenance bytes left for the next append's sync.
constexpr std::uint64_t kMaxUnsyncedBytes = 256U << 10U;
// The pause between background steps that free disk space. It leaves the CPUs mostly to other work
// and lets one truncation finish before the next.
constexpr Duration kVacuumPause = 500us;
constexpr std::size_t kRecordsPerLookup = 500;

Task<void> stop_when_cancelled(Executor executor, std::stop_source stop) {
  const ScopeExit request([&] { stop.request_stop(); });
  Signal never(std::move(executor));
  co_await never.wait();
}

// Writes run in order on the writer thread. Reads and checkpoints run concurrently on the reader
// thread. Members belong to the writer thread unless marked otherwise.
class SqliteLog final : public RepairableLog,
                        public ErasableLog,
                        public StreamingLog,
                        public StallableLog {
 public:
  SqliteLog(Env env, SqliteOptions options, std::shared_ptr<DiskState> disk,
            std::optional<RepairOptions> repair)
      : env_(env),
        options_(options),
        repair_options_(std::move(repair)),
        fork_marker_(options.path + kForkMarkerSuffix),
        volatile_interval_(options.volatile_interval),
        keys_per_scan_(options.keys_per_scan),
        disk_(std::move(disk)),
        last_flush_(env.clock->now()) {}
  ~SqliteLog() override {
    stopping_ = true;
    writer_thread_.join();
    reader_thread_.join();
  }

  Result<void> open() {
    metrics::Registry* registry = env_.metrics;
    if (registry != nullptr) {
      disk_->bytes_counter = &registry->counter("skiff_store_bytes_written_total",
                                                "Bytes written to the database and its log.");
      disk_->sync_counter =
          &registry->counter("skiff_store_fsyncs_total", "Number of fsync calls on the database.");
      size_ = &registry->gauge("skiff_store_db_bytes", "Size of the database file in bytes.");
      const auto now = std::chrono::duration<double>(env_.clock->wall().time_since_epoch());
      registry
          ->gauge("skiff_store_opened_timestamp_seconds",
                  "Unix time at which the database was opened.")
          .set(now.count());
      meter_ = std::make_unique<WriteMeter>(*registry);
    }
    SKIFF_TRY(auto file, SqliteFile::open(options_, disk_, meter_.get()));
    SKIFF_CHECK(use_file(std::move(file)));
    revision_at_start_ = file_->revision_at_start();
    Result<void> history = file_->open_history();
    if (!repair_options_) return history;
    SKIFF_TRY(const std::optional<Error> discarded, file_->check_discarded_writes());
    if (discarded || !history) note_damage(discarded ? *discarded : history.error());
    return file_->remove_staged();
  }

  Task<Result<Recovered>> replay(std::function<void(Record)> each) override {
    SKIFF_CO_CHECK(co_await writer_thread_.run([this] { return file_->load_keys(); }));
    const Result<void> read = co_await read_all(&each);
    if (!read && (!repair_options_ || read.error().reason != kDamagedDatabase))
      co_return read.error();
    Recovered recovered = file_->recovered();
    if (!read || damaged_) {
      // The new revision makes every client list again, and so notice what was dropped.
      if (!repair_options_->replicated) ++recovered.revision;
      recovered.resumable = recovered.revision;
      auto job = [&] { return salvage(read, recovered.revision); };
      SKIFF_CO_TRY(auto state, co_await writer_thread_.run(job));
      for (Record& record : state) each(std::move(record));  // includes those read so far
      recovered.compacted = compacted();
    }
    if (::access(fork_marker_.c_str(), F_OK) != 0) co_return recovered;
    const Record fork = make_fork_record(recovered.revision, env_.clock->wall());
    const Records appended = std::make_shared<const std::vector<Record>>(1, fork);
    SKIFF_CO_CHECK(co_await append(appended));
    SKIFF_CO_CHECK(co_await sync());
    if (::unlink(fork_marker_.c_str()) != 0)
      co_return errno_error(errno, "failed to delete " + fork_marker_);
    each(fork);
    recovered.revision = fork.item->modified;
    co_return recovered;
  }

  Task<Result<void>> append(Records records) override {
    while (repairing_) co_await repair_ended_.wait();
    const TimePoint now = env_.clock->now();
    const bool flush = now - last_flush_ >= volatile_interval_;
    if (flush) last_flush_ = now;
    const auto call = std::make_shared<AppendCall>();
    call->records = std::move(records);
    last_append_ = call;
    auto job = [this, call, flush, wall = env_.clock->wall()] {
      now_ = wall;
      auto outcome = file_->append(*call->records, flush, &call->fate);
      call->leaves_withdrawn_rows = file_->has_withdrawn_rows();
      reserved_revision_ = file_->reserved_revision();
      note_if_damage(outcome);
      // Maintenance is queued after this job, so that it does not delay the append.
      if (outcome) run_maintenance();
      return outcome;
    };
    Result<void> outcome = co_await writer_thread_.run(std::move(job));
    (void)call->fate.keep();  // it is too late to withdraw one that has failed, too
    if (!call->leaves_withdrawn_rows) first_withdrawn_ = 0;
    co_return outcome;
  }

  bool withdraw_append() override {
    const std::shared_ptr<AppendCall> call = last_append_.lock();
    if (!call || !call->withdraw()) return false;
    if (first_withdrawn_ == 0) first_withdrawn_ = call->records->front().item->modified;
    return true;
  }
  bool can_buffer(Revision revision) const override {
    return !repairing_ && revision <= reserved_revision_;
  }
  void buffer(Records records) override {
    writer_thread_.post([this, records = std::move(records)] { file_->buffer(*records); });
  }

  Task<Result<std::vector<Record>>> history(Range range, Revision after, Revision until,
                                            std::size_t limit) override {
    auto search = std::make_shared<SqliteReader::Search>();
    search->range = range;
    search->after = after;
    search->until = until;
    if (limit != 0) search->max_results = limit;
    std::vector<Record> all;
    SKIFF_CO_CHECK(retention_.check(range, after));
    SKIFF_CO_CHECK(co_await run_search(search));
    search->truncate(limit);
    SKIFF_CO_CHECK(co_await fetch(search, 0, &all));
    SKIFF_CO_CHECK(retention_.check(range, after));
    co_return all;
  }
  Task<Result<std::vector<Record>>> state(Range range, Revision at, std::size_t limit) override {
    Pages pages(*this, std::move(range), at, limit == 0 ? SIZE_MAX : keys_per_scan_);
    co_return co_await pages.read(limit);
  }
  std::unique_ptr<StateReader> read_state(Range range, Revision at) override {
    return std::make_unique<Pages>(*this, std::move(range), at, keys_per_scan_);
  }
  Task<Result<std::vector<Record>>> superseded_by(std::vector<Record> records) override {
    std::vector<Record> all;
    for (std::size_t from = 0; from < records.size(); from += kRecordsPerLookup) {
      const std::span<const Record> chunk =
          std::span(records).subspan(from, std::min(kRecordsPerLookup, records.size() - from));
      auto found =
          co_await reader_thread_.run([this, chunk] { return reader_->superseded_by(chunk); });
      if (!found) co_return found.error();
      std::move(found->begin(), found->end(), std::back_inserter(all));
    }
    co_return all;
  }
  Revision compacted() const override { return retention_.newest(); }
  Revision compacted_in(const Range& range) const override { return retention_.floor_of(range); }
  std::set<std::string> take_history_losers() override { return retention_.take_losers(); }

  Task<Result<void>> replace(Recovered at, std::vector<Record> state) override {
    co_return co_await replace_from(at, source_of(state));
  }
  Task<Result<void>> replace_from(Recovered at, StateSource state) override {
    auto job = [this, at, state = std::move(state), wall = env_.clock->wall()] {
      now_ = wall;
      auto outcome = file_->replace(at, state);
      retention_.set(file_->floors());
      if (outcome) run_maintenance();
      return outcome;
    };
    co_return co_await writer_thread_.run(std::move(job));
  }

  Task<Result<void>> sync() override {
    co_return co_await writer_thread_.run([this] { return file_->sync(); });
  }

  Task<Result<void>> compact(Revision revision) override {
    co_await writer_thread_.run([this, revision, wall = env_.clock->wall()] {
      now_ = wall;
      file_->set_compaction_target(revision);
      retention_.set(file_->floors());
      ++compact_calls_;
    });
    // Background steps pause meanwhile, so that an append waits for at most one step.
    const ScopeExit resume_maintenance([this] {
      writer_thread_.post([this] {
        --compact_calls_;
        run_maintenance();
      });
    });
    for (bool more = true; more;) {
      const auto done = co_await writer_thread_.run([this]() -> Result<bool> {
        if (!file_->compaction_due(now_)) return false;
        SKIFF_TRY(const auto remaining, step());
        return remaining == SqliteFile::RemainingWork::versions;
      });
      if (!done) co_return done.error();
      more = *done;
      if (more && disk_->unsynced_bytes > kMaxUnsyncedBytes) {
        SKIFF_CO_CHECK(co_await reader_thread_.run([this] { return reader_->sync_wal(); }));
      }
    }
    co_return Result<void>();
  }

  Task<Result<void>> erase_versions(Erasures erasures, FileRewrite scope) override {
    auto job = [this, erasures = std::move(erasures), scope, wall = env_.clock->wall()] {
      Result<void> outcome;
      run_and_wait(reader_thread_, [&] { outcome = file_->erase_versions(erasures, scope, wall); });
      note_if_damage(outcome);
      return outcome;
    };
    co_return co_await writer_thread_.run(std::move(job));
  }

  Task<Result<void>> close() override {
    stopping_ = true;
    co_await reader_thread_.run([this] { reader_.reset(); });
    co_return co_await writer_thread_.run([this] {
      auto outcome = file_->close();
      file_.reset();
      return outcome;
    });
  }

  std::optional<Repair> repair_at_start() const override { return repair_at_start_; }
  Revision revision_at_start() const override { return revision_at_start_; }
  bool is_damaged() const override { return damaged_; }

  Task<Result<void>> check(CheckScope scope) override {
    const Result<void> files = co_await writer_thread_.run([this] {
      Result<void> verified = file_->verify_files();
      note_if_damage(verified);
      return verified;
    });
    if (!files) co_return damaged_ ? Result<void>() : files;
    std::stop_source stop;
    const auto work = [&] {
      SqliteCheck check(*file_, writer_thread_, stop.get_token());
      Result<void> checked = check.run(scope);
      if (checked || !check.failed_for_damage()) return checked;
      run_and_wait(writer_thread_, [&] { note_damage(checked.error()); });
      return Result<void>();
    };
    BlockingPool thread(1);
    const auto done = co_await race_for(thread.run(work), stop_when_cancelled(env_.executor, stop));
    co_return done.value_or(Error{Code::canceled, "the check was cancelled"});
  }

  Task<Result<Repair>> repair(Store* store) override {
    auto* memory = dynamic_cast<MvccStore*>(store);
    SKIFF_ENSURE(memory != nullptr && repair_options_, "this log cannot be repaired");
    SKIFF_CO_CHECK(co_await memory->recover_values(std::bind_front(&SqliteLog::value_of, this)));
    repairing_ = true;
    const ScopeExit resume_appends([this] {
      repairing_ = false;
      repair_ended_.notify_all();
    });
    co_await writer_thread_.run([] {});  // the append in flight ends
    co_await yield();                    // and is published, which rewrite() verifies
    SKIFF_CO_TRY(const Page page, store->range(Range()));
    co_return co_await writer_thread_.run([&] {
      std::vector<Record> state(page.items.size());
      for (std::size_t i = 0; i < state.size(); ++i) {
        state[i].item = page.items[i];
        state[i].is_volatile = is_expendable(*repair_options_, page.items[i]->key);
      }
      return rewrite(page.revision, std::move(state));
    });
  }

 private:
  using Pages = SqliteStateReader<SqliteLog>;
  friend Pages;

  Result<void> use_file(std::unique_ptr<SqliteFile> file) {
    if (repair_options_) SKIFF_CHECK(file->open_descriptor());
    SKIFF_TRY(reader_, file->reader());
    file_ = std::move(file);
    reserved_revision_ = file_->reserved_revision();
    retention_.set(file_->floors());
    file_->before_compaction([this](const HistoryFloors& floors) { retention_.set(floors); });
    update_size_metric();
    return {};
  }

  Task<Result<void>> read_all(const std::function<void(Record)>* each) {
    if (repair_options_) {
      SKIFF_CO_CHECK(
          co_await writer_thread_.run([this] { return file_->verify_uncovered_rows(); }));
    }
    // The next batch is read and verified while the store loads this one.
    using Batch = Result<std::vector<Record>>;
    Channel<Batch> batches(env_.executor, 2);
    TaskGroup reading(env_.executor);
    reading.spawn("store replay", read_ahead(&batches));
    Result<void> outcome;
    while (auto records = co_await batches.pop()) {
      if (!*records) outcome = records->error();
      if (!outcome) continue;
      for (Record& record : **records) (*each)(std::move(record));
    }
    co_await reading.join();
    co_return outcome;
  }

  void note_damage(const Error& error) {
    if (damaged_.exchange(true)) return;
    repair_.damage = error.message.substr(0, error.message.rfind(kRestoreAdvice));
  }
  void note_if_damage(const ResultBase& outcome) {
    if (!outcome && outcome.error().reason == kDamagedDatabase) note_damage(outcome.error());
  }

  Result<std::vector<Record>> salvage(const Result<void>& read, Revision revision) {
    note_if_damage(read);
    SKIFF_TRY(SqliteFile::Salvaged salvaged, file_->salvage(*repair_options_));
    repair_.dropped = std::move(salvaged.dropped);
    for (const std::string& key : repair_.dropped)
      log::error("store", "dropping a damaged record", {{"key", key}});
    file_->refuse_writes();
    if (Result<Repair> done = rewrite(revision, salvaged.state)) {
      repair_at_start_ = std::move(*done);
    } else {  // a full disk must not prevent the start
      file_->set_compaction_target(revision);
      retention_.set(file_->floors());
      log::error("store", "starting without writes", {{"error", done.error()}});
    }
    return std::move(salvaged.state);
  }

  Result<Repair> rewrite(Revision revision, std::vector<Record> state) {
    log::error("store", "replacing the damaged database", {{"damage", repair_.damage}});
    Result<void> outcome;
    const auto replace_file = [&]() -> Result<void> {
      SKIFF_TRY(repair_.kept_in, file_->rewrite(*repair_options_, revision, std::move(state)));
      SKIFF_TRY(auto file, SqliteFile::open(options_, disk_, meter_.get()));
      SKIFF_CHECK(file->load_keys());
      return use_file(std::move(file));
    };
    run_and_wait(reader_thread_, [&] { outcome = replace_file(); });  // both threads are ours
    if (!outcome) return annotate(outcome.error(), repair_.damage);
    damaged_ = error_logged_ = false;
    repair_.history_kept = compacted() < revision;
    repair_.revision = revision;
    return std::exchange(repair_, {});
  }

  // Reads the row of a current version. Nothing else has to be intact for that.
  Task<Result<std::string>> value_of(ItemPtr item) {
    std::vector<Record> successor(1);
    successor[0].item = item;
    successor[0].previous = item->modified;
    SKIFF_CO_TRY(const auto found, co_await superseded_by(std::move(successor)));
    if (found.empty()) co_return Error{Code::not_found, "the database lacks it"};
    co_return found[0].item->value;
  }

  Task<void> read_ahead(Channel<Result<std::vector<Record>>>* out) {
    for (bool more = true; more;) {
      auto records = co_await reader_thread_.run([this] { return reader_->read(); });
      more = records && !records->empty();
      if (more || !records) co_await out->push(std::move(records));
    }
    out->close();
  }

  using SearchPtr = std::shared_ptr<SqliteReader::Search>;

  Task<Result<void>> run_search(SearchPtr search) {
    if (first_withdrawn_ != 0 && search->until >= first_withdrawn_)
      co_return unavailable("failed to read the history: the disk does not complete a write");
    for (;;) {
      const auto done =
          co_await reader_thread_.run([this, search] { return reader_->search(*search); });
      if (!done) co_return done.error();
      if (*done) co_return Result<void>();
    }
  }
  // Appends the search results to `out` until it has `limit` records (0: no limit).
  Task<Result<void>> fetch(SearchPtr search, std::size_t limit, std::vector<Record>* out) {
    while (!search->newest.empty() || !search->found.empty()) {
      const std::size_t maximum = limit == 0 ? SIZE_MAX : limit - out->size();
      if (maximum == 0) break;
      auto chunk = co_await reader_thread_.run(
          [this, search, maximum] { return reader_->fetch(*search, maximum); });
      if (!chunk) co_return chunk.error();
      std::move(chunk->begin(), chunk->end(), std::back_inserter(*out));
    }
    co_return Result<void>();
  }

  void pin() {
    const Revision oldest = reader_revisions_.empty() ? 0 : *reader_revisions_.begin();
    writer_thread_.post([this, oldest] {
      if (file_) file_->pin(oldest);
    });
  }

  void run_maintenance() {
    if (!file_ || stopping_) return;
    checkpoint_when_due();
    if (!step_posted_ && compact_calls_ == 0 && file_->compaction_due(now_)) post_step();
  }

  void post_step() {
    step_posted_ = true;
    writer_thread_.post([this] { background_step(); });
  }
  Result<SqliteFile::RemainingWork> step() {
    // Steps keep a CPU busy, and an event loop that was just notified of its append may be queued
    // on it.
    std::this_thread::yield();
    auto remaining = file_->compact_step(now_);
    note_if_damage(remaining);
    retention_.set(file_->floors());
    retention_.add_losers(file_->take_history_losers());
    checkpoint_when_due();
    return remaining;
  }
  void background_step() {
    step_posted_ = false;
    if (!file_ || stopping_ || compact_calls_ > 0) return;
    const auto remaining = step();
    if (!remaining) {
      report_error("failed to archive superseded versions; retrying", remaining.error());
      return;  // until the next append
    }
    const bool wal_too_long = checkpointing_ && file_->wal_pages() > kPauseCompactionPages;
    if (*remaining == SqliteFile::RemainingWork::nothing || wal_too_long) return;
    const bool syncs = disk_->unsynced_bytes > kMaxUnsyncedBytes;
    const bool pauses = *remaining == SqliteFile::RemainingWork::space;
    if (!syncs && !pauses) return post_step();
    step_posted_ = true;
    auto resume = [this, syncs] {
      // Sync now, so that the next append does not have to flush maintenance writes.
      if (syncs && reader_) (void)reader_->sync_wal();  // a failure shows at the next append
      writer_thread_.post([this] { background_step(); });
    };
    reader_thread_.post_after(pauses ? kVacuumPause : Duration::zero(), std::move(resume));
  }

  void checkpoint_when_due() {
    if (!file_->checkpoint_due()) return;
    if (file_->wal_pages() >= kMaxWalPages) {
      finish_checkpoint();
    } else if (!checkpointing_) {
      passes_ = 0;
      start_background_checkpoint();
    }
  }
  void start_background_checkpoint() {
    checkpointing_ = true;
    set_reader_checkpointing(true);
    ++passes_;
    reader_thread_.post([this] {
      if (!reader_) return set_reader_checkpointing(false);
      auto result = reader_->checkpoint();
      set_reader_checkpointing(false);
      writer_thread_.post([this, result = std::move(result)] { on_background_checkpoint(result); });
    });
  }
  void set_reader_checkpointing(bool value) {
    reader_checkpointing_ = value;
    reader_checkpointing_.notify_all();
  }
  void on_background_checkpoint(const Result<Connection::CheckpointResult>& result) {
    checkpointing_ = false;
    if (!file_ || stopping_) return;
    if (!result) return report_error(kCheckpointFailed, result.error());
    // The WAL restarts only when fully checkpointed, and writers may have appended more.
    const int remaining = file_->wal_pages() - result->checkpointed_pages;
    if (remaining > kFinalPassPages && passes_ < kMaxPasses) return start_background_checkpoint();
    if (remaining > 0) {
      finish_checkpoint();
    } else {
      file_->checkpoint_completed();
    }
    error_logged_ = false;
    update_size_metric();
    run_maintenance();
  }
  void finish_checkpoint() {
    reader_checkpointing_.wait(true);  // SQLite runs one checkpoint at a time
    const auto result = file_->checkpoint();
    if (!result) report_error(kCheckpointFailed, result.error());
  }

  // Logs only the first error since the last successful checkpoint.
  void report_error(const char* what, const Error& error) {
    if (!std::exchange(error_logged_, true)) log::warn("store", what, {{"error", error}});
  }
  void update_size_metric() {
    if (size_ != nullptr) size_->set(static_cast<double>(file_->size_in_bytes()));
  }

  static constexpr const char* kCheckpointFailed =
      "failed to checkpoint the write-ahead log; retrying";

  Env env_;
  const SqliteOptions options_;
  const std::optional<RepairOptions> repair_options_;  // empty: somebody else repairs the database
  std::string fork_marker_;
  Duration volatile_interval_;
  std::size_t keys_per_scan_;
  std::shared_ptr<DiskState> disk_;
  TimePoint last_flush_;                      // event loop only
  std::multiset<Revision> reader_revisions_;  // event loop only: revisions being read
  bool repairing_ = false;                    // event loop only
  Signal repair_ended_{env_.executor};        // event loop only
  std::weak_ptr<AppendCall> last_append_;     // event loop only
  Revision first_withdrawn_ = 0;  // event loop only: the file may have withdrawn rows from here on
  std::optional<Repair> repair_at_start_;  // constant after replay()
  Revision revision_at_start_ = 0;         // constant after open()
  Repair repair_;                          // the one that is due
  std::unique_ptr<WriteMeter> meter_;
  std::unique_ptr<SqliteFile> file_;
  std::unique_ptr<SqliteReader> reader_;  // reader thread only
  metrics::Gauge* size_ = nullptr;
  WallTime now_{};  // time of the last append(), replace() or compact()
  bool step_posted_ = false;
  int compact_calls_ = 0;  // compact() calls in progress
  bool checkpointing_ = false;
  bool error_logged_ = false;
  int passes_ = 0;
  Retention retention_;                            // any thread
  std::atomic<Revision> reserved_revision_{0};     // any thread
  std::atomic<bool> damaged_{false};               // any thread
  std::atomic<bool> stopping_{false};              // any thread
  std::atomic<bool> reader_checkpointing_{false};  // any thread: running or queued
  BlockingPool reader_thread_{1};
  BlockingPool writer_thread_{1};
};

}  // namespace

Result<std::unique_ptr<Log>> open_sqlite_log_on(Env env, SqliteOptions options,
                                                std::shared_ptr<DiskState> disk,
                                                std::optional<RepairOptions> repair) {
  if (const auto network = network_filesystem_of(options.path); !network.empty()) {
    log::warn("store",
              "the database is on a network filesystem: locking may be unreliable, and a lost "
              "connection stops writes; use a local disk",
              {{"path", options.path}, {"filesystem", network}});
  }
  auto log =
      std::make_unique<SqliteLog>(env, std::move(options), std::move(disk), std::move(repair));
  SKIFF_CHECK(log->open());
  return std::unique_ptr<Log>(std::move(log));
}

Result<std::unique_ptr<Log>> open_sqlite_log(Env env, SqliteOptions options) {
  return open_sqlite_log_on(env, std::move(options), std::make_shared<DiskState>());
}

Result<std::unique_ptr<Log>> open_repairable_log(Env env, SqliteOptions options,
                                                 RepairOptions repair) {
  return open_sqlite_log_on(env, std::move(options), std::make_shared<DiskState>(),
                            std::move(repair));
}

}  // namespace skiff::store
