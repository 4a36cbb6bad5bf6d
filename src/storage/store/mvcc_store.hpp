// The MVCC implementation of Store, on top of any Log.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "history.hpp"
#include "index.hpp"
#include "pager.hpp"
#include "skiff/lib/base/owner_check.hpp"
#include "skiff/storage/store/history_erasure.hpp"
#include "skiff/storage/store/store.hpp"
#include "skiff/storage/store/streamed_state.hpp"
#include "skiff/storage/store/transaction.hpp"
#include "stallable_log.hpp"
#include "watch_dispatcher.hpp"

namespace skiff::store {

// The store's metrics.
struct StoreMetrics {
  explicit StoreMetrics(metrics::Registry& registry);
  metrics::Counter& commits;
  metrics::Counter& appends;
  metrics::Counter& failures;
  metrics::Counter& events;
  metrics::Counter& expired;
  metrics::Gauge& revision;
  metrics::Gauge& compacted;
  metrics::Gauge& window;
  metrics::Gauge& keys;
  metrics::Gauge& watchers;
  metrics::Gauge& history_bytes;
};

// The write path: accept() checks an Op against `pending_` and the index, assigns its revision and
// adds it to the next batch. write_batches() appends one batch at a time to the log. publish()
// applies it to the index and the history, and notifies the watches. Until then only accept() sees
// the Op, so clearing `pending_` rolls back a failed append. Records committed by other servers
// arrive through deliver(), which publishes them directly.
//
// mvcc_store.cpp has reads and writes, mvcc_store_shared.cpp the support for shared logs,
// mvcc_store_stall.cpp that for a stalled disk, and mvcc_store_history.cpp the window, historical
// reads and compaction.
class MvccStore final : public Store {
 public:
  MvccStore(Env env, std::unique_ptr<Log> log, StoreOptions options);
  ~MvccStore() override;

  Task<Result<void>> replay();

  Revision revision() const override {
    check_owner(env_.executor);
    return revision_;
  }
  Revision compacted() const override {
    check_owner(env_.executor);
    return std::min(window_, log_->compacted());
  }
  Revision compacted_in(const Range& range) const override {
    check_owner(env_.executor);
    return std::min(window_, log_->compacted_in(range));
  }
  Task<std::vector<std::string>> history_losers() override;
  Revision window() const override {
    check_owner(env_.executor);
    return window_;
  }
  std::size_t bytes_in_namespace(std::string_view ns) const override;
  Task<Result<ItemPtr>> get_at(std::string key, Revision at) override;
  Task<Result<Page>> range_at(Range range, std::size_t limit, Revision at) override;
  Task<Result<std::vector<Record>>> history(Range range, Revision after, Revision until,
                                            std::size_t limit) override;
  Task<Result<Revision>> barrier() override;
  LeaderRole leader_role() const override {
    check_owner(env_.executor);
    return log_->leader_role();
  }
  bool may_lag() const override {
    check_owner(env_.executor);
    return log_->may_lag();
  }
  Task<void> leader_changed() override;
  Result<ItemPtr> get(std::string_view key, Revision at) const override;
  Result<Page> range(const Range& range, std::size_t limit, Revision at,
                     Detail detail) const override;
  Task<std::vector<Result<ItemPtr>>> commit(std::vector<Op> ops) override;
  std::optional<Error> append_error() const override;
  Result<std::unique_ptr<Watch>> watch(WatchOptions options) override;
  Task<Result<void>> compact(Revision revision) override;
  Task<Result<void>> erase_history(Erasures erasures, FileRewrite rewrite);
  ErasableLog* erasable_log() const { return dynamic_cast<ErasableLog*>(log_.get()); }
  Task<void> page_out() override {
    check_owner(env_.executor);
    return pager_.page_out();
  }
  Task<void> page_in(Range range, std::size_t limit, Detail detail) const override {
    check_owner(env_.executor);
    return pager_.page_in(std::move(range), limit, detail);
  }
  Task<Result<void>> read_back(std::span<const ItemPtr> items) const override;
  Task<Result<void>> close() override;
  Task<Result<void>> recover_values(Pager::OtherCopy other) {
    return pager_.recover_all(std::move(other));
  }

 private:
  // Callbacks from a shared log. A separate class, because both interfaces have a
  // leader_changed().
  class Listener final : public LogListener, public StreamingListener {
   public:
    explicit Listener(MvccStore& store) : store_(store) {}
    void deliver(Records records) override { store_.deliver(std::move(records)); }
    void replace(Recovered at, std::vector<Record> state) override {
      (void)store_.replace(at, source_of(state));  // only the source can fail
    }
    Result<void> replace_from(Recovered at, const StateSource& state) override {
      return store_.replace(at, state);
    }
    Task<std::vector<Result<Revision>>> commit_forwarded(std::vector<Op> ops) override {
      return store_.commit_forwarded(std::move(ops));
    }
    void leader_changed() override { store_.on_leader_changed(); }

   private:
    MvccStore& store_;
  };

  // Ops that share an append.
  struct Batch {
    explicit Batch(Executor executor)
        : records(std::make_shared<std::vector<Record>>()), finished(std::move(executor)) {}
    std::shared_ptr<std::vector<Record>> records;
    std::size_t bytes = 0;
    TimePoint appended_at{};
    bool done = false;
    bool withdrawn = false;  // done without an outcome: its Ops are committed again
    bool watched = false;    // a waiter runs withdraw_when_stalled()
    std::optional<Error> error;
    Signal finished;
  };

  Error too_old_error(Revision at, Revision oldest) const;
  Error future_revision_error(Revision at) const;
  Result<void> check_readable(Revision at) const;

  const Item* newest(std::string_view key) const;  // durable or not; null if the key is absent
  bool guard_holds(const Guard& guard) const;
  Result<void> check(const Op& op, const Item* before) const;
  Result<ItemPtr> accept(Op&& transaction, Batch& batch);
  ItemPtr add_record(Op&& op, const Item* before, Batch& batch);
  Revision newest_pending(const Op& transaction) const;
  Task<std::vector<Result<ItemPtr>>> commit_locally(std::vector<Op> ops);
  bool has_too_many_waiting_bytes() const;
  std::optional<Error> write_rejection() const;
  Task<void> write_batches();
  void publish(const std::vector<Record>& records);
  void apply(const Record& record);
  void load_record(Record record);  // inserts a current version without history
  void account_for(const Record& record, const Item* previous);  // null: the key is new
  void fail(Batch& batch, const Error& error);
  void finish(Batch& batch, std::optional<Error> error);
  void update_metrics();

  // A stalled disk.
  Task<void> wait_for_outcome(std::shared_ptr<Batch> batch, const std::vector<Op>* ops);
  static Task<void> wait_until_done(std::shared_ptr<Batch> batch);
  Task<void> wait_and_watch(std::shared_ptr<Batch> batch);
  Task<void> withdraw_when_stalled();
  static void restore(std::vector<Op>& ops, const std::vector<Result<ItemPtr>>& results);
  bool can_pass_stall(const std::vector<Op>& ops) const;
  std::vector<Result<ItemPtr>> pass_stall(std::vector<Op> ops);

  // Shared log support.
  void deliver(Records records);
  void publish_deferred();
  Result<void> replace(Recovered at, const StateSource& state);
  void on_leader_changed();
  void abandon_pending();
  bool can_accept_writes() const { return deferred_.empty() && !(in_flight_ && in_flight_->done); }
  Task<std::vector<Result<Revision>>> commit_forwarded(std::vector<Op> ops);
  Task<std::vector<Result<ItemPtr>>> forward(std::vector<Op> ops);
  Task<Result<void>> wait_visible(Revision revision);
  Task<Result<ItemPtr>> find_version(std::string key, Revision revision);
  void wake_readers();

  // History.
  std::size_t max_window_bytes() const;
  // Whether `history_` has every change of `range` with a revision above `after`.
  bool window_covers(const Range& range, Revision after) const;
  void record_time();
  void trim_when_due();
  Task<void> trim_by_policy(Revision expired_revision);
  Task<void> trim(Revision revision);
  Task<void> forget_before_fork(Revision fork);
  void drop_front();
  bool can_backfill(Revision after) const;
  Task<void> backfill_window();
  Task<bool> backfill_to(Revision target);
  Task<bool> read_log_history(Revision target, Revision from, std::vector<Record>* out);
  Task<bool> link_history(std::vector<Record> records, std::vector<Change>* out);
  // Records what each key's first record replaced. Keys in `seen` are skipped.
  using Replaced = std::unordered_map<std::string_view, ItemPtr>;
  Task<Result<std::size_t>> find_replaced(std::span<const Record> records,
                                          std::unordered_set<std::string_view>* seen,
                                          Replaced* out);
  void prepend_change(Change change);
  void scan_window(const Range& range, Revision& cursor, Revision until, std::size_t limit,
                   std::vector<Record>& out) const;

  Env env_;
  Listener listener_{*this};  // before the log, which it outlives
  std::unique_ptr<Log> log_;
  StallableLog* stallable_log_ = dynamic_cast<StallableLog*>(log_.get());  // may be null
  StoreOptions options_;
  metrics::Registry own_metrics_;
  StoreMetrics metrics_;

  Index index_;
  History history_;
  std::set<std::string> history_losers_;
  Signal history_lost_{env_.executor};
  mutable Pager pager_;
  std::shared_ptr<WatchDispatcher> dispatcher_;
  Revision revision_ = 1;
  Revision window_ = 0;         // every change after it is in `history_`
  Revision resumable_ = 0;      // no watch may resume from before it
  Revision last_assigned_ = 1;  // to an accepted Op; at least `revision_`
  std::size_t live_bytes_ = 0;
  std::map<std::string, std::size_t, std::less<>> namespace_bytes_;  // parts of that; none is 0
  std::optional<Error> append_error_;
  std::uint64_t reported_events_ = 0;
  std::uint64_t reported_expired_ = 0;

  // The newest accepted version of each key with Ops in flight. The keys point into the items.
  std::unordered_map<std::string_view, Slot> pending_;
  std::shared_ptr<Batch> next_batch_;
  std::shared_ptr<Batch> in_flight_;  // if already done, it was abandoned before the log responded
  std::size_t waiting_bytes_ = 0;
  std::size_t passed_bytes_ = 0;  // of the volatile writes that have passed `in_flight_`
  Duration last_append_time_{};
  bool writing_ = false;
  bool trimming_ = false;
  bool opened_ = false;
  bool closed_ = false;

  std::deque<Records> deferred_;  // delivered while an older append's outcome is unknown
  std::map<Revision, std::shared_ptr<Signal>> revision_waiters_;  // waiters by revision
  Signal leader_signal_;
  Signal accept_signal_;
  int generation_ = 0;  // counts replaced states

  Revision backfill_from_ = 0;  // the oldest revision loaded from the log; see can_backfill()
  Revision backfill_to_ = 0;    // the oldest revision that a watch waits for
  bool backfilling_ = false;

  std::deque<std::pair<TimePoint, Revision>> revision_times_;  // which revision was newest when
  TaskGroup tasks_;
};

}  // namespace skiff::store
