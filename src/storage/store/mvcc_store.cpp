#include "mvcc_store.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "history_floors.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/history_fork.hpp"

namespace skiff::store {
namespace {

Error closed_error() { return {Code::unavailable, "the store is closed"}; }

Revision revision_of(const Item* item) { return item != nullptr ? item->modified : 0; }

// Inserts `revision` into `value` at `slot`. The result is long-lived, so it has little spare
// capacity.
std::string insert_revision(std::string value, std::uint32_t slot, Revision revision) {
  char digits[24];
  std::string_view text;
  if (slot != kNoSlot) {
    const char* end = std::to_chars(digits, digits + sizeof digits, revision).ptr;
    text = {digits, static_cast<std::size_t>(end - digits)};
  }
  const std::size_t size = value.size() + text.size();
  if (value.capacity() >= size && value.capacity() <= size + size / 8 + 32) {
    if (!text.empty()) value.insert(slot, text);
    return value;
  }
  const std::string_view whole = value;
  const std::size_t cut = text.empty() ? whole.size() : slot;
  std::string out;
  out.reserve(size);
  out.append(whole.substr(0, cut)).append(text).append(whole.substr(cut));
  return out;
}

}  // namespace

StoreMetrics::StoreMetrics(metrics::Registry& r)
    : commits(r.counter("skiff_store_commits_total", "Write operations committed.")),
      appends(r.counter("skiff_store_appends_total", "Write batches appended to the log.")),
      failures(r.counter("skiff_store_append_failures_total",
                         "Write batches that failed to be appended to the log.")),
      events(r.counter("skiff_store_watch_events_total", "Events delivered to watches.")),
      expired(r.counter("skiff_store_watch_expired_total", "Watches dropped for falling behind.")),
      revision(r.gauge("skiff_store_revision", "Newest durable revision.")),
      compacted(r.gauge("skiff_store_compacted_revision", "Oldest readable revision.")),
      window(r.gauge("skiff_store_window_revision", "Oldest revision that is kept in memory.")),
      keys(r.gauge("skiff_store_keys", "Number of keys in the store.")),
      watchers(r.gauge("skiff_store_watchers", "Open watches.")),
      history_bytes(
          r.gauge("skiff_store_history_bytes", "Memory used by superseded versions, in bytes.")) {}

MvccStore::MvccStore(Env env, std::unique_ptr<Log> log, StoreOptions options)
    : env_(env),
      log_(std::move(log)),
      options_(options),
      metrics_(env.metrics != nullptr ? *env.metrics : own_metrics_),
      pager_(options.paging, &history_, env.metrics != nullptr ? *env.metrics : own_metrics_),
      dispatcher_(std::make_shared<WatchDispatcher>(env.executor, history_, pager_)),
      leader_signal_(env.executor),
      accept_signal_(env.executor),
      tasks_(env.executor) {}

MvccStore::~MvccStore() {
  if (!closed_) dispatcher_->close(closed_error());
}

Task<Result<void>> MvccStore::replay() {
  log_->attach(listener_);
  const int generation = generation_;
  // A snapshot installed during replay makes the remaining records obsolete.
  const auto recovered = co_await log_->replay([this, generation](Record record) {
    if (generation_ != generation) return;
    const ItemPtr item = record.item;
    load_record(std::move(record));
    pager_.loaded(*item);
  });
  if (!recovered) co_return recovered.error();
  if (generation_ == generation) {
    revision_ = std::max(revision_, recovered->revision);
    last_assigned_ = std::max(last_assigned_, revision_);
    resumable_ = recovered->resumable;
    window_ = recovered->revision;
    backfill_from_ = window_;
  }
  opened_ = true;
  publish_deferred();
  record_time();
  // At every start, because a log need not persist a compaction.
  SKIFF_CO_TRY(const Page forks, range(Range::prefix(kForkRecords), 0, 0, Detail::whole));
  const Revision fork = forks.items.empty() ? 0 : forks.items.back()->created;
  resumable_ = std::max(resumable_, fork);
  if (fork > log_->compacted()) {
    // A full disk must not prevent the start.
    const Result<void> done = co_await log_->compact(fork);
    if (!done) log::warn("store", "failed to compact the history", {{"error", done.error()}});
  }
  update_metrics();
  co_return Result<void>();
}

void MvccStore::load_record(Record record) {
  const Slot* known = index_.find(record.item->key);
  if (known != nullptr && known->item->modified > record.item->modified) return;
  account_for(record, known != nullptr ? known->item.get() : nullptr);
  if (record.erase) {
    index_.remove(record.item->key);
    return;
  }
  index_.replace(Slot{std::move(record.item), false});
}

void MvccStore::account_for(const Record& record, const Item* previous) {
  pager_.replace(previous, record);
  const std::size_t before = previous != nullptr ? History::size_of(*previous) : 0;
  const std::size_t after = record.erase ? 0 : History::size_of(*record.item);
  live_bytes_ = live_bytes_ - before + after;
  const std::string_view ns = namespace_in_key(record.item->key);
  if (ns.empty()) return;
  auto account = namespace_bytes_.find(ns);
  if (account == namespace_bytes_.end()) account = namespace_bytes_.emplace(ns, 0).first;
  account->second = account->second - before + after;
  if (account->second == 0) namespace_bytes_.erase(account);
}

std::size_t MvccStore::bytes_in_namespace(std::string_view ns) const {
  check_owner(env_.executor);
  const auto account = namespace_bytes_.find(ns);
  return account != namespace_bytes_.end() ? account->second : 0;
}

Error MvccStore::too_old_error(Revision at, Revision oldest) const {
  return {Code::expired,
          fmt::format("revision {} is too old: the oldest retained revision is {}", at, oldest)};
}

Error MvccStore::future_revision_error(Revision at) const {
  return bad_request(fmt::format("revision {} is in the future: the newest is {}", at, revision_));
}

Result<void> MvccStore::check_readable(Revision at) const {
  if (at > revision_) return future_revision_error(at);
  if (at != 0 && at < window_) return too_old_error(at, window_);
  return {};
}

Result<ItemPtr> MvccStore::get(std::string_view key, Revision at) const {
  check_owner(env_.executor);
  SKIFF_CHECK(check_readable(at));
  const Slot* slot = index_.find(key);
  ItemPtr item;
  if (slot != nullptr) item = history_.version_at(*slot, at == 0 ? revision_ : at);
  if (!item) return Error{Code::not_found, "\"" + std::string(key) + "\" not found"};
  pager_.use(*item);
  return item;
}

Result<Page> MvccStore::range(const Range& range, std::size_t limit, Revision at,
                              Detail detail) const {
  check_owner(env_.executor);
  SKIFF_CHECK(check_readable(at));
  Page page;
  page.revision = at == 0 ? revision_ : at;
  const Index::Position from = index_.lower_bound(range.begin);
  const Index::Position to = range.end.empty() ? index_.end() : index_.lower_bound(range.end);
  const bool newest = page.revision == revision_;
  const std::size_t live = newest || limit == 0 ? index_.count_live(from, to) : limit;
  page.items.reserve(limit == 0 ? live : std::min(limit, live));
  index_.scan(from, to, [&](const Slot& slot) {
    const bool is_current = slot.item->modified <= page.revision;
    ItemPtr old;
    if (!is_current) old = history_.version_at(slot, page.revision);
    if (is_current ? slot.erased : !old) return true;
    if (limit != 0 && page.items.size() == limit) {
      page.more = true;
      return false;
    }
    page.items.push_back(is_current ? pager_.use(slot.item, detail) : std::move(old));
    return true;
  });
  if (page.more && newest) page.remaining = live - page.items.size();
  return page;
}

Task<Result<void>> MvccStore::read_back(std::span<const ItemPtr> items) const {
  check_owner(env_.executor);
  co_await pager_.read_back(items);
  if (std::ranges::none_of(items, &Item::is_paged_out)) co_return Result<void>();
  co_return Error{Code::expired, "this server's state was replaced by another server's"};
}

const Item* MvccStore::newest(std::string_view key) const {
  const auto pending = pending_.empty() ? pending_.end() : pending_.find(key);
  const Slot* slot = pending != pending_.end() ? &pending->second : index_.find(key);
  return slot != nullptr && !slot->erased ? slot->item.get() : nullptr;
}

bool MvccStore::guard_holds(const Guard& guard) const {
  if (revision_of(newest(guard.range.begin)) != guard.modified) return false;
  if (guard.modified != 0) return true;
  const Result<Page> page = range(guard.range, 1, 0, Detail::deferred);
  return page && page->items.empty();
}

Result<void> MvccStore::check(const Op& op, const Item* before) const {
  if (op.value.size() > options_.max_value_bytes) {
    return Error{Code::too_large, fmt::format("\"{}\" would have {} bytes; at most {} are allowed",
                                              op.key, op.value.size(), options_.max_value_bytes)};
  }
  return check_expectation(op, revision_of(before));
}

// Changes neither the store nor `transaction` unless every condition holds.
Result<ItemPtr> MvccStore::accept(Op&& transaction, Batch& batch) {
  const auto changed = [&](const std::string& key) {
    return Error{Code::conflict,
                 fmt::format("\"{}\" depends on \"{}\", which has changed", transaction.key, key)};
  };
  SKIFF_CHECK(check_well_formed(transaction));
  const Item* before = newest(transaction.key);
  SKIFF_CHECK(check(transaction, before));
  for (const Guard& guard : transaction.guards) {
    if (!guard_holds(guard)) return changed(guard.range.begin);
  }
  std::vector<Op> puts = transaction.puts;
  for (const Op& put : puts) {
    const Result<void> checked = check(put, newest(put.key));
    if (!checked) return is_rejection(checked.error()) ? changed(put.key) : checked.error();
  }
  for (const Increment& increment : transaction.increments) {
    const Item* counter = newest(increment.key);
    SKIFF_TRY(Op put, resolve_increment(increment, counter != nullptr ? counter->value : "",
                                        revision_of(counter)));
    puts.push_back(std::move(put));
  }
  try {
    ItemPtr item = add_record(std::move(transaction), before, batch);
    for (Op& put : puts) {
      batch.records->back().continued = true;
      before = newest(put.key);
      add_record(std::move(put), before, batch);
    }
    return item;
  } catch (const std::bad_alloc&) {
    SKIFF_ASSERT(puts.empty(), "out of memory; a part of a transaction must not reach the log");
    throw;
  }
}

// The newest revision that is not durable yet among the keys that `transaction` names, or 0.
Revision MvccStore::newest_pending(const Op& transaction) const {
  Revision revision = 0;
  const auto include = [&](const std::string& key) {
    const auto it = pending_.find(key);
    if (it != pending_.end()) revision = std::max(revision, it->second.item->modified);
  };
  include(transaction.key);
  for (const Guard& guard : transaction.guards) include(guard.range.begin);
  for (const Op& put : transaction.puts) include(put.key);
  for (const Increment& increment : transaction.increments) include(increment.key);
  return revision;
}

// Moves only out of a put, and only what restore() can give back.
ItemPtr MvccStore::add_record(Op&& op, const Item* before, Batch& batch) {
  const bool erase = op.type == Op::Type::erase;
  const auto take = [erase](auto& part) { return erase ? auto(part) : std::move(part); };
  auto item = std::make_shared<Item>();
  if (op.key.starts_with(kForkRecords)) {
    const auto fork = parse_integer<Revision>(std::string_view(op.key).substr(kForkRecords.size()));
    last_assigned_ = std::max(last_assigned_, fork.value_or(0) - 1);
  }
  item->modified = ++last_assigned_;
  item->created = before != nullptr ? before->created : item->modified;
  item->key = take(op.key);
  if (erase && op.value.empty()) {
    pager_.use(*before);
    item->value = before->value;
  } else {
    item->value = insert_revision(take(op.value), op.revision_slot, item->modified);
  }
  if (erase && op.attributes.empty()) {
    item->attributes = before->attributes;
  } else {
    item->attributes = take(op.attributes);
  }
  batch.bytes += item->value.size() + item->key.size();
  Record record;
  record.item = item;
  record.previous = revision_of(before);
  record.erase = erase;
  record.is_volatile = op.is_volatile;
  record.time = env_.clock->wall();
  record.author = op.author;
  batch.records->push_back(std::move(record));
  pending_.erase(item->key);  // its node holds a view of the older item's key
  pending_.emplace(item->key, Slot{item, erase});
  return item;
}

// Not a coroutine itself: every write passes here, and a frame is an allocation.
Task<std::vector<Result<ItemPtr>>> MvccStore::commit(std::vector<Op> ops) {
  check_owner(env_.executor);
  if (log_->leader_role() == LeaderRole::follower && !closed_) return forward(std::move(ops));
  return commit_locally(std::move(ops));
}

bool MvccStore::has_too_many_waiting_bytes() const {
  const std::size_t bytes = waiting_bytes_ + passed_bytes_;
  return bytes > 0 &&
         bytes > std::min(options_.max_waiting_bytes, memory_share(Use::waiting_commits));
}

std::optional<Error> MvccStore::write_rejection() const {
  if (closed_) return closed_error();
  if (has_too_many_waiting_bytes()) {
    return Error{Code::too_many_requests,
                 "the disk cannot keep up with the writes; try again later"};
  }
  switch (log_->leader_role()) {
    case LeaderRole::leader:
      return std::nullopt;
    case LeaderRole::follower:
      return Error{Code::unavailable, "another server has become the leader: nothing was written"};
    case LeaderRole::none:
      break;
  }
  return Error{Code::unavailable,
               "nothing was written: there is no leader, because a majority of the servers (or the "
               "datastore) cannot be reached"};
}

Task<std::vector<Result<ItemPtr>>> MvccStore::commit_locally(std::vector<Op> ops) {
  std::vector<Result<ItemPtr>> results;
  results.reserve(ops.size());
  std::optional<Error> rejection = write_rejection();
  while (!rejection && !can_accept_writes()) {
    if (can_pass_stall(ops)) co_return pass_stall(std::move(ops));
    co_await accept_signal_.wait();
    rejection = write_rejection();
  }
  if (rejection) {
    results.assign(ops.size(), *rejection);
    co_return results;
  }
  if (!next_batch_) next_batch_ = std::make_shared<Batch>(env_.executor);
  std::shared_ptr<Batch> batch = next_batch_;
  const std::size_t records_before = batch->records->size();
  const std::size_t bytes_before = batch->bytes;
  Revision conflicting_revision = 0;  // the newest pending version that caused a rejection
  for (Op& op : ops) {
    results.push_back(accept(std::move(op), *batch));
    if (results.back()) continue;
    // A refused Op is not moved from. NOLINTNEXTLINE(bugprone-use-after-move)
    conflicting_revision = std::max(conflicting_revision, newest_pending(op));
  }
  waiting_bytes_ += batch->bytes - bytes_before;
  if (batch->records->size() == records_before) {
    // A rejection must not expose an uncommitted write, and the caller will reread immediately, so
    // wait for the conflicting write.
    if (conflicting_revision == 0) {
      batch = nullptr;
    } else if (in_flight_ && conflicting_revision <= in_flight_->records->back().item->modified) {
      batch = in_flight_;
    }
    // The local state is stale if another server has become the leader. Only a barrier or an append
    // that begins after this call disproves that: the one in flight may have been accepted earlier.
    if (batch != next_batch_) {
      const Revision known = last_assigned_;
      const Result<Revision> newest = co_await log_->barrier();
      if (newest && *newest > known) co_return co_await commit(std::move(ops));
      if (!newest) results.assign(ops.size(), newest.error());
      if (!newest || !batch) co_return results;
    }
  } else if (!writing_) {
    writing_ = true;
    tasks_.spawn("store writer", write_batches());
  }
  co_await wait_for_outcome(batch, &ops);
  if (batch->withdrawn) {
    restore(ops, results);
    co_return co_await commit_locally(std::move(ops));
  }
  if (batch->error) {
    for (auto& result : results) {
      if (result || conflicting_revision != 0 || log_->may_lag()) result = *batch->error;
    }
  }
  co_return results;
}

Task<void> MvccStore::write_batches() {
  co_await yield();  // batch the writers of this loop iteration
  while (next_batch_ && !next_batch_->records->empty()) {
    const std::shared_ptr<Batch> batch = std::exchange(next_batch_, nullptr);
    in_flight_ = batch;
    batch->appended_at = env_.clock->now();
    metrics_.appends.add();
    const auto outcome = co_await log_->append(batch->records);
    in_flight_.reset();
    passed_bytes_ = 0;
    if (outcome) {
      append_error_.reset();
      last_append_time_ = env_.clock->now() - batch->appended_at;
      publish(*batch->records);  // even if it was abandoned: the outcome is now known
      if (!batch->done) finish(*batch, std::nullopt);
    } else if (!batch->done) {
      fail(*batch, outcome.error());
    }
    publish_deferred();
    trim_when_due();
  }
  writing_ = false;
}

void MvccStore::fail(Batch& batch, const Error& error) {
  const Error client_error{Code::unavailable, error.message, error.details};
  if (!append_error_) {
    log::error("store",
               "failed to write to the datastore; reads continue and the next write retries",
               {{"error", client_error.message}});
  }
  append_error_ = client_error;
  metrics_.failures.add();
  pending_.clear();
  finish(batch, client_error);
  // The next batch was validated against state that is now rolled back.
  if (const auto later = std::exchange(next_batch_, nullptr)) finish(*later, client_error);
}

void MvccStore::finish(Batch& batch, std::optional<Error> error) {
  waiting_bytes_ -= batch.bytes;
  batch.error = std::move(error);
  batch.done = true;
  batch.finished.notify_all();
}

void MvccStore::publish(const std::vector<Record>& records) {
  check_owner(env_.executor);
  std::size_t published = 0;
  Revision fork = 0;
  for (const Record& record : records) {
    if (record.item->modified <= revision_) continue;  // duplicate delivery
    const auto it = pending_.find(record.item->key);
    if (it != pending_.end() && it->second.item == record.item) pending_.erase(it);
    apply(record);
    dispatcher_->publish(history_[history_.size() - 1]);
    ++published;
    if (record.item->key.starts_with(kForkRecords)) fork = record.item->modified;
  }
  if (published == 0) return;
  revision_ = records.back().item->modified;
  last_assigned_ = std::max(last_assigned_, revision_);
  dispatcher_->end_batch(revision_);
  wake_readers();
  metrics_.commits.add(static_cast<double>(published));
  update_metrics();
  if (fork == 0 || closed_) return;
  resumable_ = fork;
  dispatcher_->end_all({Code::expired, "the state was restored: list again and watch from there"});
  tasks_.spawn("store fork", forget_before_fork(fork));
}

// A start repeats this.
Task<void> MvccStore::forget_before_fork(Revision fork) {
  const Result<void> done = co_await compact(fork);
  if (!done) log::warn("store", "failed to compact the history", {{"error", done.error()}});
}

void MvccStore::apply(const Record& record) {
  Change change;
  change.item = record.item;
  change.erase = record.erase;
  change.is_volatile = record.is_volatile;
  change.time = record.time;
  change.author = record.author;
  change.replaced = index_.replace(Slot{record.item, record.erase});
  account_for(record, change.previous() != nullptr ? change.previous()->get() : nullptr);
  history_.push(std::move(change));
}

void MvccStore::update_metrics() {
  metrics_.revision.set(static_cast<double>(revision_));
  metrics_.compacted.set(static_cast<double>(compacted()));
  metrics_.window.set(static_cast<double>(window_));
  metrics_.keys.set(static_cast<double>(index_.live()));
  metrics_.watchers.set(static_cast<double>(dispatcher_->size()));
  metrics_.history_bytes.set(static_cast<double>(history_.bytes()));
  metrics_.events.add(static_cast<double>(dispatcher_->events() - reported_events_));
  metrics_.expired.add(static_cast<double>(dispatcher_->expired() - reported_expired_));
  reported_events_ = dispatcher_->events();
  reported_expired_ = dispatcher_->expired();
}

Result<std::unique_ptr<Watch>> MvccStore::watch(WatchOptions options) {
  check_owner(env_.executor);
  if (closed_) return closed_error();
  const Range& range = options.range;
  if (!range.end.empty() && range.end <= range.begin) {
    return Error{Code::bad_request, "the range to watch is empty"};
  }
  const Revision oldest = std::max(window_, resumable_);
  bool wait = false;
  if (options.after != 0 && (options.after < resumable_ || !window_covers(range, options.after))) {
    if (!can_backfill(options.after)) {
      return Error{Code::expired,
                   fmt::format("revision {} is too old to watch from: the oldest is {}",
                               options.after, oldest)};
    }
    wait = true;
    backfill_to_ = std::min(backfill_to_ == 0 ? options.after : backfill_to_, options.after);
    if (!backfilling_) {
      backfilling_ = true;
      tasks_.spawn("store history", backfill_window());
    }
  }
  options.max_pending = std::max<std::size_t>(options.max_pending, 1);
  return dispatcher_->add(std::move(options), revision_, wait);
}

Task<Result<void>> MvccStore::close() {
  check_owner(env_.executor);
  if (closed_) co_return Result<void>();
  closed_ = true;
  wake_readers();
  leader_signal_.notify_all();
  accept_signal_.notify_all();
  co_await tasks_.join();
  dispatcher_->close(closed_error());
  update_metrics();
  co_return co_await log_->close();
}

Task<Result<std::unique_ptr<Store>>> Store::open(Env env, std::unique_ptr<Log> log,
                                                 StoreOptions options) {
  auto store = std::make_unique<MvccStore>(env, std::move(log), options);
  SKIFF_CO_CHECK(co_await store->replay());
  co_return std::unique_ptr<Store>(std::move(store));
}

Range Range::prefix(std::string_view p) {
  // The first key after all that start with p: p with its last byte raised, leaving out 0xff bytes.
  std::string end(p);
  while (!end.empty() && end.back() == '\xff') end.pop_back();
  if (!end.empty()) end.back() = static_cast<char>(static_cast<unsigned char>(end.back()) + 1);
  return {std::string(p), std::move(end)};
}

Range Range::key(std::string_view k) { return {std::string(k), std::string(k) + '\0'}; }

bool Range::contains(std::string_view k) const { return k >= begin && (end.empty() || k < end); }

Task<Result<ItemPtr>> Store::commit_one(Op op) {
  std::vector<Op> ops;
  ops.push_back(std::move(op));
  co_return (co_await commit(std::move(ops))).front();
}

}  // namespace skiff::store
