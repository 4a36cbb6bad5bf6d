// The store's history: the in-memory window, older history in the log, and compaction of both.
#include <algorithm>

#include "mvcc_store.hpp"
#include "skiff/storage/store/read_limit.hpp"

namespace skiff::store {
namespace {

// Changes dropped, scanned or prepended in one loop iteration: well under a millisecond.
constexpr std::size_t kChangesPerIteration = 1024;

// Records per loop iteration, and per log request. The log scans all history for each page.
constexpr std::size_t kRecordsPerIteration = 512;
constexpr std::size_t kRecordsPerLogRead = 8192;

}  // namespace

// --- Reads.

Task<Result<ItemPtr>> MvccStore::get_at(std::string key, Revision at) {
  check_owner(env_.executor);
  if (at == 0 || at >= window_) co_return get(key, at);
  if (const Revision oldest = compacted_in(Range::key(key)); at < oldest)
    co_return too_old_error(at, oldest);
  const auto records = co_await log_->state(Range::key(key), at, 1);
  if (!records) co_return records.error();
  if (records->empty()) co_return Error{Code::not_found, "\"" + key + "\" not found"};
  co_return records->front().item;
}

Task<Result<Page>> MvccStore::range_at(Range range, std::size_t limit, Revision at) {
  check_owner(env_.executor);
  if (at == 0 || at >= window_) co_return this->range(range, limit, at, Detail::whole);
  if (at < compacted_in(range)) co_return too_old_error(at, compacted_in(range));
  auto records = co_await log_->state(std::move(range), at, limit == 0 ? 0 : limit + 1);
  if (!records) co_return records.error();
  Page page;
  page.revision = at;
  page.more = limit != 0 && records->size() > limit;
  if (page.more) records->resize(limit);
  page.items.reserve(records->size());
  for (Record& record : *records) page.items.push_back(std::move(record.item));
  co_return page;
}

bool MvccStore::window_covers(const Range& range, Revision after) const {
  return after >= window_ || (after >= backfill_from_ && !history_.may_have_dropped(range, after));
}

// The window can move during a log read. Each read ends at the window's start at that time, and the
// next step checks again.
Task<Result<std::vector<Record>>> MvccStore::history(Range range, Revision after, Revision until,
                                                     std::size_t limit) {
  check_owner(env_.executor);
  if (!window_covers(range, after) && after < compacted_in(range))
    co_return too_old_error(after, compacted_in(range));
  if (until == 0 || until > revision_) until = revision_;
  std::vector<Record> out;
  Revision cursor = after;
  while (cursor < until && (limit == 0 || out.size() < limit)) {
    if (closed_) co_return Error{Code::unavailable, "the store is closed"};
    if (window_covers(range, cursor)) {
      scan_window(range, cursor, until, limit, out);
      if (cursor < until) co_await yield();
      continue;
    }
    const Revision stop = std::min(until, window_);
    Range wanted = range;
    const std::size_t left = limit == 0 ? 0 : limit - out.size();
    auto records = co_await log_->history(std::move(wanted), cursor, stop, left);
    if (!records) co_return records.error();
    std::move(records->begin(), records->end(), std::back_inserter(out));
    cursor = stop;
  }
  co_return out;
}

void MvccStore::scan_window(const Range& range, Revision& cursor, Revision until, std::size_t limit,
                            std::vector<Record>& out) const {
  std::size_t i = history_.first_after(cursor);
  Budget read(Pager::kMaxBytesReadPerStep);
  for (std::size_t n = 0; i < history_.size(); ++n, ++i) {
    const bool enough =
        n >= kChangesPerIteration || read.exceeded() || (limit != 0 && out.size() >= limit);
    if (enough && !history_.continues_revision(i)) return;
    const Change& change = history_[i];
    if (change.revision() > until) break;
    cursor = change.revision();
    if (!range.contains(change.item->key)) continue;
    pager_.use(*change.item, read);
    out.push_back(change.record());
  }
  cursor = until;
}

// --- Backfilling the window after a restart.

// A window that was trimmed cannot be backfilled, because the log lacks the intermediate versions
// of volatile keys.
bool MvccStore::can_backfill(Revision after) const {
  return window_ != 0 && window_ <= backfill_from_ &&
         after >= std::max(resumable_, log_->compacted()) && !closed_;
}

Task<void> MvccStore::backfill_window() {
  co_await yield();
  bool ok = true;
  while (ok && !closed_ && backfill_to_ != 0 && backfill_to_ < window_) {
    const Revision target = backfill_to_;
    ok = co_await backfill_to(target);
    if (backfill_to_ == target) backfill_to_ = 0;
  }
  backfill_to_ = 0;
  backfilling_ = false;
  if (!closed_) dispatcher_->history_loaded(window_);
  update_metrics();
}

Task<bool> MvccStore::backfill_to(Revision target) {
  const Revision from = window_;
  const int generation = generation_;
  std::vector<Record> records;
  if (!co_await read_log_history(target, from, &records)) co_return false;
  std::vector<Change> changes;
  if (!co_await link_history(std::move(records), &changes)) co_return false;
  if (target < log_->compacted()) co_return false;  // previous versions may be missing
  // Load from newest to oldest, so that the window is always contiguous.
  Revision expected = from;
  while (generation_ == generation && window_ == expected && !closed_) {
    for (std::size_t n = 0; n < kChangesPerIteration && !changes.empty(); ++n) {
      prepend_change(std::move(changes.back()));
      changes.pop_back();
    }
    window_ = expected = changes.empty() ? target : changes.back().revision();
    backfill_from_ = window_;
    if (changes.empty()) co_return true;
    co_await yield();
  }
  co_return false;
}

Task<bool> MvccStore::read_log_history(Revision target, Revision from, std::vector<Record>* out) {
  const std::size_t bound = max_window_bytes();
  std::size_t bytes = history_.bytes();
  Revision cursor = target;
  while (cursor < from) {
    Range everything;
    const std::size_t limit = log_read_limit(kRecordsPerLogRead);
    auto page = co_await log_->history(std::move(everything), cursor, from, limit);
    if (!page) {
      log::warn("store", "failed to read history for a watch", {{"error", page.error()}});
      co_return false;
    }
    for (Record& record : *page) {
      bytes += sizeof(Change) + History::size_of(*record.item);
      out->push_back(std::move(record));
    }
    if (page->size() < limit) break;
    cursor = out->back().item->modified;
    if ((bound != 0 && bytes > bound) || closed_) co_return false;
  }
  co_return bound == 0 || bytes <= bound;
}

// Returns the bytes that it has added.
Task<Result<std::size_t>> MvccStore::find_replaced(std::span<const Record> records,
                                                   std::unordered_set<std::string_view>* seen,
                                                   Replaced* out) {
  std::vector<Record> first_records;
  for (const Record& record : records) {
    if (seen->insert(record.item->key).second && record.previous != 0)
      first_records.push_back(record);
  }
  if (first_records.empty()) co_return 0;
  auto versions = co_await log_->superseded_by(std::move(first_records));
  if (!versions) co_return versions.error();
  std::size_t bytes = 0;
  for (Record& version : *versions) {
    bytes += History::size_of(*version.item);
    const std::string_view key = version.item->key;
    out->emplace(key, std::move(version.item));
  }
  co_return bytes;
}

// Links each record to its previous version.
Task<bool> MvccStore::link_history(std::vector<Record> records, std::vector<Change>* out) {
  Replaced before;
  {
    std::unordered_set<std::string_view> seen;
    // The previous versions may be much larger than the records.
    Budget bytes(max_window_bytes() == 0 ? SIZE_MAX : max_window_bytes());
    for (std::span<const Record> rest = records; !rest.empty();) {
      const auto chunk = rest.first(log_read_limit(std::min(kRecordsPerIteration, rest.size())));
      rest = rest.subspan(chunk.size());
      const auto found = co_await find_replaced(chunk, &seen, &before);
      if (!found) {
        log::warn("store", "failed to read history for a watch", {{"error", found.error()}});
      }
      if (!found || !bytes.spend(*found) || closed_) co_return false;
      co_await yield();
    }
  }
  std::unordered_map<std::string_view, Slot> last;
  out->reserve(records.size());
  for (Record& record : records) {
    Change change;
    const auto known = last.find(record.item->key);
    if (known != last.end()) {
      change.replaced = known->second;
    } else if (const auto old = before.find(record.item->key); old != before.end()) {
      change.replaced = Slot{old->second, false};
    }
    // Share the item with the index if it is still the latest version.
    const Slot* current = index_.find(record.item->key);
    const bool same = current != nullptr && current->item->modified == record.item->modified;
    if (same) {
      change.item = current->item;
    } else {
      change.item = std::move(record.item);
    }
    change.erase = record.erase;
    change.is_volatile = record.is_volatile;
    change.time = record.time;
    change.author = std::move(record.author);
    if (known != last.end()) last.erase(known);  // its node holds a view of the older item's key
    last.emplace(change.item->key, Slot{change.item, change.erase});
    out->push_back(std::move(change));
    if (out->size() % kRecordsPerIteration == 0) co_await yield();
  }
  co_return true;
}

void MvccStore::prepend_change(Change change) {
  if (change.erase) {
    // Replay omits deleted keys, so add a slot for reads at older revisions.
    const Slot* slot = index_.find(change.item->key);
    if (slot == nullptr) {
      index_.replace(Slot{change.item, true});
    } else {
      history_.prepend_version(*slot, Slot{change.item, true});
    }
  }
  history_.push_front(std::move(change));
}

// --- Compaction.

Task<Result<void>> MvccStore::compact(Revision revision) {
  check_owner(env_.executor);
  if (closed_) co_return Error{Code::unavailable, "the store is closed"};
  if (revision > revision_) co_return future_revision_error(revision);
  if (revision > window_) co_await trim(revision);
  update_metrics();
  if (closed_) co_return Error{Code::unavailable, "the store is closed"};
  co_return co_await log_->compact(revision);
}

Task<std::vector<std::string>> MvccStore::history_losers() {
  check_owner(env_.executor);
  while (history_losers_.empty()) co_await history_lost_.wait();
  const std::set<std::string> losers = std::exchange(history_losers_, {});
  co_return std::vector<std::string>(losers.begin(), losers.end());
}

Task<void> MvccStore::trim(Revision revision) {
  const int generation = generation_;
  window_ = std::max(window_, revision);
  while (!closed_ && generation_ == generation && !history_.empty() &&
         history_.front().revision() <= revision) {
    for (std::size_t i = 0; i < kChangesPerIteration && !history_.empty(); ++i) {
      if (history_.front().revision() > revision) break;
      while (history_.continues_revision(1)) drop_front();
      drop_front();
    }
    co_await yield();
  }
}

void MvccStore::drop_front() {
  const Change& change = history_.front();
  dispatcher_->before_drop(change);
  if (change.erase) {
    const Slot* slot = index_.find(change.item->key);
    if (slot != nullptr && slot->item == change.item) index_.remove(change.item->key);
  }
  history_.pop_front();
}

// The history window's memory limit. It grows with the store, because large stores change faster.
std::size_t MvccStore::max_window_bytes() const {
  if (options_.history_bytes == 0) return 0;
  return std::max(options_.history_bytes, (live_bytes_ - pager_.paged_out_bytes()) / 4);
}

void MvccStore::record_time() {
  if (options_.history <= Duration::zero()) return;
  const TimePoint now = env_.clock->now();
  if (revision_times_.empty() || now - revision_times_.back().first >= options_.history / 8) {
    revision_times_.emplace_back(now, revision_);
  }
}

void MvccStore::trim_when_due() {
  if (trimming_ || closed_) return;
  history_losers_.merge(log_->take_history_losers());
  if (!history_losers_.empty()) history_lost_.notify_all();
  record_time();
  Revision expired_revision = 0;
  if (options_.history > Duration::zero()) {
    const TimePoint limit = env_.clock->now() - options_.history;
    while (!revision_times_.empty() && revision_times_.front().first <= limit) {
      expired_revision = revision_times_.front().second;
      revision_times_.pop_front();
    }
  }
  const bool too_big = max_window_bytes() != 0 && history_.bytes() > max_window_bytes();
  if (expired_revision <= window_ && !too_big) return;
  trimming_ = true;
  tasks_.spawn("store window", trim_by_policy(expired_revision));
}

Task<void> MvccStore::trim_by_policy(Revision expired_revision) {
  // Trim well below the size limit, so that the next commit does not exceed it again.
  const std::size_t bound = max_window_bytes();
  const bool too_big = bound != 0 && history_.bytes() > bound;
  const std::size_t target_bytes = bound / 4 * 3;
  if (expired_revision > window_) co_await trim(expired_revision);
  while (!closed_ && too_big && !history_.empty() && history_.bytes() > target_bytes) {
    std::size_t excess = history_.bytes() - target_bytes;
    std::size_t i = 0;
    for (; i + 1 < kChangesPerIteration && i + 1 < history_.size(); ++i) {
      const std::size_t cost = History::cost(history_[i]);
      if (cost >= excess) break;
      excess -= cost;
    }
    co_await trim(history_[i].revision());
  }
  trimming_ = false;
  update_metrics();
}

}  // namespace skiff::store
