#include "raft_log.hpp"

#include "storage/segments.hpp"

#include "skiff/lib/base/log.hpp"
#include "skiff/storage/store/format.hpp"
#include "skiff/storage/store/history_fork.hpp"

namespace skiff::raft {

using store::LeaderRole;
using store::Record;
using store::Records;
using store::Revision;

namespace {

// The index of a new cluster's snapshot. An empty server is offered entry 1 first, which must
// already be compacted so that the core sends the snapshot instead.
constexpr Index kFirstSnapshot = 2;
constexpr Duration kCloseSnapshotTimeout = std::chrono::seconds(2);

bool is_empty_state(const Entries::Loaded& loaded) {
  return loaded.state.term == 0 && loaded.snapshot.index == 0 && loaded.entries.empty();
}

// Fails if records are missing between a database that ends at `revision` and the entries' `tail`.
Result<void> check_database_age(store::Revision revision, store::Revision expected,
                                const std::vector<store::Record>& tail) {
  // Revisions have gaps, so the first retained record alone does not show that any are missing.
  const bool contiguous = !tail.empty() && tail.front().item->modified <= revision + 1;
  if (revision < expected && !contiguous) {
    return make_error(
        Code::invalid, store::kDamagedDatabase,
        fmt::format(
            "the database is older than the Raft log: it ends at revision {}, but had reached {}",
            revision, expected));
  }
  return {};
}

Result<Entries::Loaded> read_entries(const std::string& directory) {
  EntriesOptions options;
  options.directory = directory;
  SKIFF_TRY(const auto segments, Segments::open(std::move(options), {}));
  return segments->load();
}

}  // namespace

Result<void> read_data_keys(const std::string& directory, const store::Encryptor* encryptor) {
  SKIFF_TRY(const Entries::Loaded loaded, read_entries(directory));
  preload_data_keys(loaded.entries, encryptor);
  return {};
}

Result<std::vector<store::Record>> read_unapplied_records(const std::string& directory,
                                                          store::Revision revision,
                                                          const store::Encryptor* encryptor) {
  SKIFF_TRY(const Entries::Loaded loaded, read_entries(directory));
  if (loaded.state.doubt && loaded.state.doubt->stored > last_position(loaded)) {
    return Error{Code::internal, "the Raft log in " + directory +
                                     " lacks writes that it had stored; use another server, or "
                                     "give them up with skiff server --cluster-reset"};
  }
  std::vector<store::Record> tail;
  for (const Entry& entry : loaded.entries) {
    if (entry.kind != Entry::Kind::records) continue;
    SKIFF_TRY(const auto records, decode_records(*entry.data, encryptor));
    tail.insert(tail.end(), records.begin(), records.end());
  }
  SKIFF_CHECK(check_database_age(revision, loaded.snapshot.revision, tail));
  std::erase_if(tail, [&](const store::Record& r) { return r.item->modified <= revision; });
  return tail;
}

RaftLogImpl::RaftLogImpl(Env env, RaftOptions options)
    : env_(env),
      options_(std::move(options)),
      apply_signal_(env.executor),
      change_signal_(env.executor),
      status_signal_(env.executor),
      throttled_log_(*env.clock),
      core_(*env.clock),
      disk_(env.executor),
      outbox_(*options_.network),
      appends_(env.executor, [this] { apply_signal_.notify_all(); }),
      inner_(env, std::move(options_.inner),
             InnerLog::Options{options_.apply_bytes, options_.apply_interval}, throttled_log_,
             [this] { apply_signal_.notify_all(); }),
      requests_(env.executor, env.random->next()),
      rounds_(env.executor),
      transfers_(env.executor),
      latency_(*env.clock),
      tasks_(env.executor) {}

RaftLogImpl::~RaftLogImpl() { options_.network->set_receiver({}); }

// --- Start.

// Makes this server the only member, and forks the history, because the others may have issued more
// revisions. One write does both. Follows the replay of all entries; returns the fork's record.
Task<Result<Record>> RaftLogImpl::reset_cluster() {
  Server self;
  self.id = options_.id;
  self.address = options_.address;
  HardState state = disk_.state();
  state.term += 1;
  state.vote = 0;
  state.cluster = random_id(*env_.random);
  state.self = options_.id;
  const std::vector<Record> fork(1, store::make_fork_record(applied_revision_, env_.clock->wall()));
  std::vector<Entry> added(2);
  added[0].term = added[1].term = state.term;
  added[0].data = std::make_shared<const std::string>(
      encode_records(fork, options_.encryptor.get(), cluster_version_));
  added[1].kind = Entry::Kind::servers;
  added[1].data = std::make_shared<const std::string>(encode_servers(Servers(1, self)));
  Entries::Batch batch;
  batch.state = state;
  batch.first = applied_ + 1;
  batch.entries = added;
  batch.committed = applied_ + added.size();
  SKIFF_CO_CHECK(co_await options_.entries->write(std::move(batch)));
  disk_.loaded(state, disk_.snapshot());
  for (Entry& entry : added) entries_.add(++applied_, std::move(entry));
  inner_.add(fork);
  digest_.apply(fork.front());
  applied_revision_ = fork.front().item->modified;
  log::warn("raft", "cluster reset; this server is now the only member",
            {{"cluster", state.cluster}, {"revision", applied_revision_}});
  co_return fork.front();
}

// Loads the on-disk state and prepares it for this start.
Task<Result<Entries::Loaded>> RaftLogImpl::prepare() {
  SKIFF_CO_TRY(Entries::Loaded loaded, co_await options_.entries->load());
  if (loaded.state.self != 0 && loaded.state.self != options_.id) {
    co_return Error{Code::conflict,
                    fmt::format("these entries belong to server {}, this is server {}",
                                loaded.state.self, options_.id)};
  }
  // Then the database is all that a reset can continue from.
  const bool lost_all = loaded.state.doubt && loaded.snapshot.index == 0;
  const bool reset = options_.start == Start::reset;
  if (reset && options_.inner_open_error) co_return *options_.inner_open_error;
  SKIFF_CO_CHECK(co_await recover_entries(&loaded));
  if (lost_all ? !reset : !is_empty_state(loaded)) co_return loaded;
  if (options_.inner_open_error) co_return *options_.inner_open_error;
  if (options_.start == Start::join) co_return loaded;
  if (reset && !lost_all) {
    co_return invalid(
        "failed to reset the cluster: this server has no cluster state; start a new "
        "cluster instead");
  }
  Entries::Batch batch;
  Server self;
  self.id = options_.id;
  self.address = options_.address;
  HardState state;
  state.term = 1;
  state.cluster = random_id(*env_.random);
  state.self = options_.id;
  SnapshotMetadata metadata;
  metadata.index = kFirstSnapshot;
  metadata.term = 1;
  metadata.servers = encode_servers({self});
  metadata.servers_index = kFirstSnapshot;
  batch.state = state;
  batch.snapshot = metadata;
  batch.restart = true;
  batch.committed = kFirstSnapshot;
  Entries::Batch copy = batch;
  SKIFF_CO_CHECK(co_await options_.entries->write(std::move(copy)));
  apply_batch(loaded, std::move(batch));
  co_return loaded;
}

// Replays the inner log, overlaid with committed entries that it does not contain yet.
Task<Result<RaftLogImpl::Recovered>> RaftLogImpl::replay_inner(
    const std::function<void(Record)>& each) {
  if (options_.inner_open_error) co_return *options_.inner_open_error;
  // The inner log is read first, because it may have the only copy of the data keys.
  std::vector<Record> stored;
  std::function<void(Record)> keep = [&](Record record) { stored.push_back(std::move(record)); };
  const InnerLog::Handle inner = inner_.use();
  SKIFF_CO_TRY(const auto recovered, co_await inner->replay(std::move(keep)));
  std::map<std::string, Record> newer;
  std::vector<Record> tail;
  for (Index i = entries_.first(); i <= applied_; ++i) {
    const Entry& entry = entries_.at(i);
    if (entry.kind != Entry::Kind::records) continue;
    auto records = decode_records(*entry.data, options_.encryptor.get());
    if (!records && records.error().code == Code::not_found &&
        records.error().reason != store::kUnreadableKeys) {
      co_return make_error(Code::invalid, store::kDamagedDatabase,
                           "the database does not match the Raft log: " + records.error().message);
    }
    if (!records) co_return records.error();
    for (Record& r : *records) {
      newer.insert_or_assign(r.item->key, r);
      tail.push_back(std::move(r));
    }
  }
  for (Record& record : stored) {
    const auto it = newer.find(record.item->key);
    if (it != newer.end() && it->second.item->modified > record.item->modified) continue;
    track_applied(record);
    each(std::move(record));
  }
  SKIFF_CO_CHECK(check_database_age(recovered.revision, disk_.snapshot().revision, tail));
  Recovered out = recovered;
  for (auto& [key, record] : newer) {
    if (record.item->modified <= recovered.revision || record.erase) continue;
    track_applied(record);
    each(record);
  }
  std::erase_if(tail, [&](const Record& r) { return r.item->modified <= recovered.revision; });
  if (!tail.empty()) out.revision = std::max(out.revision, tail.back().item->modified);
  inner_.add(tail);
  applied_revision_ = out.revision;
  co_return out;
}

// According to the newest configuration on disk. For use before the core has started.
Result<bool> RaftLogImpl::has_other_voters() const {
  if (doubt()) return true;  // the only voter has none left
  const std::string* newest = &disk_.snapshot().servers;
  for (Index i = std::max(entries_.first(), disk_.snapshot().index + 1); entries_.has(i); ++i) {
    if (entries_.at(i).kind == Entry::Kind::servers) newest = entries_.at(i).data.get();
  }
  if (newest->empty()) return options_.start == Start::join;
  SKIFF_TRY(const Servers servers, decode_servers(*newest));
  return std::ranges::any_of(
      servers, [this](const Server& s) { return s.id != options_.id && s.role == Role::voter; });
}

Result<void> RaftLogImpl::start_core() {
  Core::Config config;
  config.id = options_.id;
  config.address = options_.address;
  config.seed = static_cast<unsigned>(env_.random->next());
  config.election_timeout = options_.election_timeout;
  config.heartbeat = options_.heartbeat;
  skiff_update update;
  SKIFF_CHECK(core_.start(config, disk_.state(), disk_.snapshot(), entries_, update));
  process_update(update);
  // The core does not persist its commit index, so report the committed configurations again.
  for (Index i = std::max(entries_.first(), disk_.snapshot().index + 1); i <= applied_; ++i) {
    const Entry entry = entries_.at(i);
    if (entry.kind != Entry::Kind::servers) continue;
    core_.servers_committed(i, entry, update);
    process_update(update);
  }
  return {};
}

Task<Result<RaftLogImpl::Recovered>> RaftLogImpl::replay(std::function<void(Record)> each) {
  SKIFF_CO_TRY(const Entries::Loaded loaded, co_await prepare());
  disk_.loaded(loaded.state, loaded.snapshot);
  entries_.reset(loaded.first, loaded.entries);
  applied_ = std::max(loaded.snapshot.index, std::min(loaded.committed, entries_.last()));
  preload_data_keys(loaded.entries, options_.encryptor.get());
  if (options_.start == Start::reset) applied_ = entries_.last();
  Result<Recovered> recovered = co_await replay_inner(each);
  if (options_.start == Start::reset) {
    if (!recovered) co_return recovered;
    SKIFF_CO_TRY(Record fork, co_await reset_cluster());
    each(std::move(fork));
    recovered->revision = applied_revision_;
  } else if (!recovered) {
    SKIFF_CO_TRY(const bool repairable, has_other_voters());
    if (recovered.error().reason != store::kDamagedDatabase || !repairable) co_return recovered;
    mark_damaged(recovered.error().message);
    recovered = Recovered();
    if (listener_ != nullptr) listener_->replace(*recovered, {});  // drops what was replayed
  }
  state_loaded(0);
  applied_at_start_ = applied_;
  // A new cluster's snapshot is written before the inner log's revision is known.
  if (entries_.empty() && loaded.snapshot.index != 0 && loaded.snapshot.revision == 0 &&
      recovered->revision != 0 && !doubt()) {
    SKIFF_CO_CHECK(co_await sync());
    SnapshotMetadata metadata = loaded.snapshot;
    metadata.revision = recovered->revision;
    disk_.put_snapshot(std::move(metadata), entries_.first());
  }
  begin_doubt();
  SKIFF_CO_CHECK(start_core());
  members_changed();
  tasks_.spawn("raft disk", write_loop());
  tasks_.spawn("raft apply", apply_loop());
  started_ = true;
  options_.network->set_receiver([this](std::string frame) { receive(std::move(frame)); });
  compare_when_due();
  published_.leader_role = leader_role();
  after_event();
  co_return *recovered;
}

// --- Writing.

Error RaftLogImpl::write_rejection() const {
  if (closing_) return unavailable("the server is stopping; nothing was written");
  if (!apply_error_.empty()) return unavailable(apply_error_);
  if (!integrity_problem_.empty()) return unavailable("nothing was written: " + integrity_problem_);
  if (!disk_.failure().empty()) return unavailable(disk_.failure());
  if (is_stuck()) return unavailable("nothing was written: " + local_failure());
  if (leading())
    return unavailable("this server is still becoming the leader; nothing was written");
  if (leader_role() == LeaderRole::follower) {
    return unavailable("another server is the leader; nothing was written");
  }
  if (doubt()) return unavailable("no quorum: " + doubt_problem() + "; nothing was written");
  return unavailable("no quorum: a majority of the servers cannot be reached; nothing was written");
}

Result<Index> RaftLogImpl::submit_records(std::span<const Record> records, Records decoded) {
  Entry entry;
  entry.term = core_.term();
  entry.data = std::make_shared<const std::string>(
      encode_records(records, encryptor_.get(), cluster_version_));
  skiff_update update;
  if (core_.submit(entry, update) != 0) return write_rejection();
  const Index index = update.first;
  process_update(update, {&entry, 1}, index);
  entries_.cache_records(index, std::move(decoded));
  appends_.submit(records.back().item->modified);
  return index;
}

Result<Index> RaftLogImpl::submit_barrier() {
  Entry entry;
  entry.term = core_.term();
  entry.kind = Entry::Kind::barrier;
  entry.data = std::make_shared<const std::string>();
  skiff_update update;
  if (core_.submit(entry, update) != 0) return write_rejection();
  const Index index = update.first;
  process_update(update, {&entry, 1}, index);
  return index;
}

Task<Result<void>> RaftLogImpl::append(Records records) {
  if (leader_role() != LeaderRole::leader) co_return write_rejection();
  if (appends_.bytes() > options_.max_pending_bytes) {
    co_return Error{Code::too_many_requests, "the Raft replication queue is full"};
  }
  const Revision newest_revision = std::max(appends_.submitted(), applied_revision_);
  if (records->front().item->modified <= newest_revision) {
    co_return unavailable("another server has written since; nothing was written");
  }
  const std::span<const Record> all(*records);
  LocalAppends::Span span;
  std::size_t total = 0;
  for (std::size_t at = 0; at < all.size();) {
    std::size_t bytes = 0;
    std::size_t end = at;
    // The next leader may have only the first entries, so none ends within a transaction.
    while (end < all.size() &&
           (end == at || all[end - 1].continued || bytes < options_.max_entry_bytes)) {
      bytes += all[end].item->value.size() + all[end].item->key.size() + 128;
      ++end;
    }
    // A part of a batch is kept as records of its own.
    Records decoded = records;
    if (at != 0 || end != all.size()) {
      decoded = std::make_shared<const std::vector<Record>>(all.begin() + static_cast<long>(at),
                                                            all.begin() + static_cast<long>(end));
    }
    SKIFF_CO_TRY(const auto index, submit_records(all.subspan(at, end - at), std::move(decoded)));
    if (span.first == 0) span.first = index;
    span.last = index;
    total += bytes;
    at = end;
  }
  const LocalAppends::Ticket ticket = appends_.add(span, total);
  after_event();
  co_return co_await ticket.outcome();
}

LeaderRole RaftLogImpl::leader_role() const {
  if (!started_ || closing_ || !apply_error_.empty() || removed_) return LeaderRole::none;
  if (integrity_ != Integrity::verified) return LeaderRole::none;
  if (leading()) {
    const bool ready = applied_ >= term_start_index_ && !appends_.failing() &&
                       core_.transferee() == 0 && disk_.failure().empty();
    return ready ? LeaderRole::leader : LeaderRole::none;
  }
  // A copy that cannot advance must not keep requests and watches waiting.
  const bool advances = disk_.failure().empty() && !is_stuck();
  return advances && has_leader_contact() ? LeaderRole::follower : LeaderRole::none;
}

bool RaftLogImpl::has_leader_contact() const {
  const Id leader = core_.leader();
  if (leader == 0 || leader == options_.id || !leader_contact_) return false;
  // A server outside the configuration would otherwise never forget a dead leader.
  return env_.clock->now() - *leader_contact_ < 2 * options_.election_timeout;
}

bool RaftLogImpl::is_stuck() const {
  return !apply_error_.empty() || latency_.stalled() ||
         (inner_.full() && !inner_.failure().empty());
}

// --- Reads delegated to the inner log.

Task<Result<InnerLog::Handle>> RaftLogImpl::flushed_inner() {
  if (!damaged()) SKIFF_CO_CHECK(co_await inner_.flush());
  if (damaged()) co_return unavailable(integrity_problem_);
  co_return inner_.use();
}

Task<Result<std::vector<Record>>> RaftLogImpl::history(store::Range range, Revision after,
                                                       Revision until, std::size_t limit) {
  SKIFF_CO_TRY(const InnerLog::Handle inner, co_await flushed_inner());
  co_return co_await inner->history(std::move(range), after, until, limit);
}

Task<Result<std::vector<Record>>> RaftLogImpl::state(store::Range range, Revision at,
                                                     std::size_t limit) {
  SKIFF_CO_TRY(const InnerLog::Handle inner, co_await flushed_inner());
  co_return co_await inner->state(std::move(range), at, limit);
}

Task<Result<void>> RaftLogImpl::compact(Revision revision) {
  SKIFF_CO_TRY(const InnerLog::Handle inner, co_await flushed_inner());
  co_return co_await inner->compact(revision);
}

Task<Result<void>> RaftLogImpl::sync() {
  SKIFF_CO_TRY(const InnerLog::Handle inner, co_await flushed_inner());
  co_return co_await inner->sync();
}

Task<Result<void>> RaftLogImpl::replace(Recovered, std::vector<Record>) {
  co_return invalid(
      "cannot replace the state of a high-availability cluster; stop all servers, "
      "restore one, and rejoin the others");
}

// --- Stop.

// Records that the database has the applied entries, so that damage to them loses nothing.
Task<Result<void>> RaftLogImpl::snapshot_before_close() {
  if (compacting_ || is_stuck() || !local_failure().empty() || transfers_.installing() ||
      applied_ <= core_.snapshot_index()) {
    co_return Result<void>();
  }
  compacting_ = true;
  co_await compact_entries();
  co_await disk_.wait_idle();
  co_return Result<void>();
}

Task<Result<void>> RaftLogImpl::close() {
  if (started_ && leading() && core_.voters() > 1 && disk_.failure().empty()) {
    const auto outcome = co_await transfer_and_wait(0);
    if (!outcome) log::warn("raft", "failed to transfer leadership", {{"error", outcome.error()}});
  }
  closing_ = true;
  if (started_) {
    after_event();
    options_.network->set_receiver({});
    const Error stopping{Code::unavailable, "the server is stopping"};
    appends_.fail(0, stopping);
    requests_.fail_all(stopping);
    rounds_.fail_all(stopping);
    for (const auto& [id, out] : transfers_.outgoing()) out->stop();
    // The next start does not depend on it.
    (void)co_await with_timeout(*env_.clock, kCloseSnapshotTimeout, "the last snapshot",
                                snapshot_before_close());
  }
  closed_ = true;
  if (transfers_.installing() || damaged()) inner_.discard();
  co_await tasks_.cancel_and_join();
  Result<void> outcome = co_await inner_.close(started_ && !transfers_.installing());
  const auto entries = co_await options_.entries->close();
  if (outcome) outcome = entries;
  status_signal_.notify_all();
  co_return outcome;
}

Result<std::unique_ptr<RaftLog>> make_raft_log(Env env, RaftOptions options) {
  if (options.id == 0) return invalid("the server ID must not be 0");
  if (!is_address(options.address)) {
    return invalid("'" + options.address +
                   "' is not a valid server address; expected https://HOST:PORT");
  }
  if (!options.inner || options.network == nullptr || options.entries == nullptr) {
    return invalid("a Raft log requires a state log, a transport and entry storage");
  }
  if (options.heartbeat < std::chrono::milliseconds(1) ||
      options.election_timeout < 2 * options.heartbeat) {
    return invalid("the election timeout must be at least two heartbeat intervals");
  }
  return std::unique_ptr<RaftLog>(std::make_unique<RaftLogImpl>(env, std::move(options)));
}

}  // namespace skiff::raft
