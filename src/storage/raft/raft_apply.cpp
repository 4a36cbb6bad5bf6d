// Applies committed entries, immediately to the store and in batches to the inner log, and compacts
// the Raft log.
#include "raft_log.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/pacer.hpp"

namespace skiff::raft {

using store::Record;

namespace {

constexpr Duration kInnerRetryDelay = std::chrono::seconds(2);
constexpr std::size_t kEntriesPerIteration = 64;

}  // namespace

Task<void> RaftLogImpl::apply_loop() {
  YieldCounter entries(kEntriesPerIteration);
  co_await yield();  // do not notify the store before replay() returns
  for (;;) {
    if (co_await apply_one()) {
      send_due_reports();
      start_flush();
      if (entries.add()) co_await yield();
      continue;
    }
    after_event();
    start_flush();
    compact_when_due();
    if (apply_error_.empty()) {
      co_await apply_signal_.wait();
    } else {
      co_await env_.clock->sleep_for(kInnerRetryDelay);  // a missing root key may be loaded
    }
  }
}

// False when there is nothing that can be applied now.
Task<bool> RaftLogImpl::apply_one() {
  const Index committed = core_.committed();
  const Index index = applied_ + 1;
  if (transfers_.installing() || damaged() || inner_.full()) co_return false;
  if (committed < index || entries_.last() < index) co_return false;
  switch (entries_.at(index).kind) {
    case Entry::Kind::servers:
      apply_servers(index);
      co_return true;
    case Entry::Kind::barrier:
      applied_ = index;
      change_signal_.notify_all();
      co_return true;
    default:
      break;
  }
  if (const auto local = appends_.waiting_for(index)) {
    if (committed < local->last) co_return false;  // all of an append or none of it
    apply_local_append(*local);
    co_return true;
  }
  const auto outcome = co_await apply_records(index);
  if (outcome) {
    apply_error_.clear();
  } else if (apply_error_.empty()) {
    apply_error_ = fmt::format("entry {} of the Raft log: {}", index, outcome.error().message);
    log::error("raft", "failed to apply Raft entry; retrying", {{"error", apply_error_}});
    status_signal_.notify_all();
  }
  co_return outcome.has_value();
}

void RaftLogImpl::track_applied(const Record& record) {
  digest_.apply(record);
  // This server has decoded or written the record, so it has the keys.
  (void)store::use_data_keys(encryptor_, *record.item);
}

void RaftLogImpl::apply_servers(Index index) {
  applied_ = index;
  const Entry entry = entries_.at(index);
  skiff_update update;
  if (core_.servers_committed(index, entry, update) == 0) process_update(update);
  members_changed();
}

// The store already has the records it appended, and publishes them once they are committed.
void RaftLogImpl::apply_local_append(LocalAppends::Span span) {
  SKIFF_ASSERT(span.first == applied_ + 1, "the append was already partially applied");
  for (Index i = span.first; i <= span.last; ++i) {
    const store::Records records = entries_.take_records(i);
    inner_.add(*records);
    for (const Record& record : *records) track_applied(record);
    applied_revision_ = records->back().item->modified;
  }
  applied_ = span.last;
  appends_.succeed(span);
  change_signal_.notify_all();
}

// Applies an entry that the local store does not have yet.
Task<Result<void>> RaftLogImpl::apply_records(Index index) {
  SKIFF_CO_TRY(auto decoded, decode_records(*entries_.at(index).data, options_.encryptor.get()));
  // The store publishes its own records when append() resumes: they come first.
  co_await appends_.wait_for_waiters();
  if (transfers_.installing() || damaged() || applied_ + 1 != index) co_return Result<void>();
  std::vector<Record> unapplied;
  for (Record& record : decoded) {
    if (record.item->modified > applied_revision_) unapplied.push_back(std::move(record));
  }
  appends_.erase_abandoned(index);
  applied_ = index;
  if (!unapplied.empty()) {
    applied_revision_ = unapplied.back().item->modified;
    inner_.add(unapplied);
    for (const Record& record : unapplied) track_applied(record);
    auto records = std::make_shared<const std::vector<Record>>(std::move(unapplied));
    if (listener_ != nullptr) listener_->deliver(std::move(records));
  }
  entries_.take_records(index);
  change_signal_.notify_all();
  co_return Result<void>();
}

// Flushes concurrently with applying, because the database may be slow.
void RaftLogImpl::start_flush() {
  if (flushing_ || transfers_.installing() || damaged() || !inner_.due()) return;
  flushing_ = true;
  tasks_.spawn("raft database", flush_when_due());
}

Task<void> RaftLogImpl::flush_when_due() {
  while (!transfers_.installing() && !damaged() && inner_.due()) {
    const auto flushed = co_await inner_.flush();
    if (flushed) continue;
    mark_damaged_if_repairable(flushed.error());
    // Wait for disk space. The entries are retained meanwhile.
    co_await env_.clock->sleep_for(kInnerRetryDelay);
  }
  flushing_ = false;
  apply_signal_.notify_all();
}

// Compacts when the log is too large, or when lagging followers have caught up or failed.
void RaftLogImpl::compact_when_due() {
  if (compacting_ || closed_ || damaged()) return;
  const bool over_limit = entries_.bytes() > 2 * options_.retain_bytes + retained_for_lagging_;
  const bool nothing_to_release = retained_for_lagging_ == 0 ||
                                  applied_ <= core_.snapshot_index() ||
                                  min_match_index() < applied_;
  if (!over_limit && nothing_to_release) return;
  compacting_ = true;
  tasks_.spawn("raft entries", compact_entries());
}

// Returns the highest index replicated to all recently responsive servers.
Index RaftLogImpl::min_match_index() const {
  Index minimum = entries_.last();
  if (!leading()) return minimum;
  for (const Server& s : core_.servers()) {
    if (s.id == options_.id || !recently_active(s.id)) continue;
    const auto out = transfers_.to(s.id);
    const Index match_index = out ? out->index() : core_.match_index(s.id);
    minimum = std::min(minimum, match_index);  // the core needs this entry's term to continue
  }
  return minimum;
}

// Returns how many entries up to `index` to retain.
unsigned RaftLogImpl::trailing_entries(Index index) {
  const Index min_match = min_match_index();
  const int repeats = peers_.repeated_snapshots(
      [this](Id id) { return transfers_.to(id) || core_.match_index(id) < applied_; });
  // Prefer a snapshot when a follower lags by more than its size. The limit grows with each repeat,
  // so that the follower eventually catches up.
  const std::uint64_t wanted =
      std::uint64_t{std::max(options_.lagging_retain_bytes, transfers_.sent_bytes())}
      << static_cast<unsigned>(std::min(repeats, 3));
  const auto limit = static_cast<std::size_t>(
      std::min<std::uint64_t>(wanted, memory_share(Use::raft_lagging_entries)));
  const auto retained = entries_.retained(index, min_match, options_.retain_bytes, limit);
  retained_for_lagging_ =
      retained.bytes > options_.retain_bytes ? retained.bytes - options_.retain_bytes : 0;
  return retained.entries;
}

// Once the inner log has them on disk, entries are only of use to servers that are behind.
Task<void> RaftLogImpl::compact_entries() {
  SnapshotMetadata metadata;
  metadata.index = std::min<Index>(applied_, core_.stored());
  metadata.servers = encode_servers(core_.committed_servers());
  metadata.servers_index = core_.servers_index();
  metadata.revision = applied_revision_;
  const std::uint64_t nonce = nonce_;
  const Result<void> synced = co_await sync();
  metadata.term = entries_.term_of(metadata.index);
  const bool possible = synced && !transfers_.installing() && nonce == nonce_ &&
                        metadata.index > core_.snapshot_index() &&
                        metadata.servers_index <= metadata.index && metadata.term != 0;
  if (possible) {
    const unsigned trailing = trailing_entries(metadata.index);
    skiff_update update;
    if (core_.snapshot(metadata.index, trailing, update) == 0) {
      process_update(update);
      entries_.discard_before(core_.first());
      disk_.put_snapshot(std::move(metadata), entries_.first());
    }
  } else if (!synced) {
    co_await env_.clock->sleep_for(kInnerRetryDelay);
  }
  compacting_ = false;
}

}  // namespace skiff::raft
