// Sends the inner log's state in chunks to a follower that needs compacted entries
// (InstallSnapshot). Only a few chunks are in flight at once, and the receiver installs the state
// when it is complete.
#include "raft_log.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::raft {

using store::Record;

namespace {

constexpr std::size_t kWindow = 4;  // in full chunks: what all transfers may have unacknowledged
constexpr std::size_t kRecordsPerRead = 1024;
constexpr Duration kResendInterval = std::chrono::seconds(1);
constexpr int kMaxResends = 15;     // retries without a response
constexpr int kMaxSilentPolls = 3;  // unanswered polls after the last chunk
constexpr Duration kPeerDownAfter =
    std::chrono::seconds(10);  // a peer silent for this long is down

}  // namespace

bool RaftLogImpl::recently_active(Id id) const {
  return peers_.contacted_within(id, env_.clock->now(), kPeerDownAfter);
}

// A new leader has not heard from anyone yet.
bool RaftLogImpl::is_down(Id id) const {
  return id != options_.id && env_.clock->now() - elected_ >= kPeerDownAfter &&
         !recently_active(id);
}

// --- To another server.

// The core requests a snapshot only once, then waits for its installation. `wanted` is the index
// that it needs, or 0 to repair the server.
void RaftLogImpl::start_snapshot(Id to, Index wanted) {
  if (closing_) return;
  const auto outgoing = transfers_.begin(to, wanted);
  if (outgoing) tasks_.spawn("raft snapshot", send_snapshot(to, outgoing));
}

Task<void> RaftLogImpl::send_snapshot(Id to, Transfers::Outgoing outgoing) {
  // The receiver may be the only server that can verify this one, so the wait is bounded.
  if (integrity_ != Integrity::verified) co_await env_.clock->sleep_for(options_.election_timeout);
  bool repair =
      outgoing->min_index() == 0;  // one attempt; a server that is still damaged reports it again
  // Likewise if the server has lost entries, so that the core's record of them is wrong.
  bool once = repair || peers_[to].lost_entry_reports > 0;
  while (!outgoing->stopped() && leading() &&
         (std::exchange(once, false) || core_.match_index(to) < outgoing->min_index())) {
    const auto outcome = co_await send_state(to, outgoing, std::exchange(repair, false));
    if (outcome) continue;
    log::warn("raft", "failed to send snapshot; retrying",
              {{"server", to}, {"error", outcome.error()}});
    do {
      co_await env_.clock->sleep_for(kResendInterval);
    } while (!outgoing->stopped() && leading() && !recently_active(to));
  }
  transfers_.end(to, outgoing);
  status_signal_.notify_all();
}

// Sends the applied state, which may be newer than the snapshot that the core knows of.
Task<Result<void>> RaftLogImpl::send_state(Id to, Transfers::Outgoing outgoing, bool repair) {
  if (!integrity_problem_.empty()) co_return unavailable(integrity_problem_);
  SnapshotChunk chunk;
  chunk.repair = repair;
  outgoing->begin(env_.random->next(), applied_);
  chunk.transfer = outgoing->transfer();
  chunk.term = core_.term();
  chunk.metadata.index = applied_;
  chunk.metadata.term =
      applied_ == disk_.snapshot().index ? disk_.snapshot().term : entries_.term_of(applied_);
  chunk.metadata.servers = encode_servers(core_.committed_servers());
  chunk.metadata.servers_index = core_.servers_index();
  chunk.at.revision = applied_revision_;
  chunk.at.compacted = applied_revision_;
  chunk.at.resumable = applied_revision_;
  const Digest expected = digest_.at(applied_revision_);
  const store::EncryptorPtr encryptor = encryptor_;  // the state lacks later data keys
  Digest read{expected.revision};
  ++peers_[to].snapshots;
  if (chunk.metadata.term == 0) co_return Error{Code::unavailable, "no entry has been applied yet"};
  log::info("raft", "sending a snapshot", {{"server", to}, {"index", chunk.metadata.index}});
  SKIFF_CO_TRY(const InnerLog::Handle inner, co_await flushed_inner());
  std::vector<Record> records;
  std::size_t bytes = 0;
  const auto state = inner->read_state(store::Range(), expected.revision);
  for (bool more = true; more;) {
    auto page = co_await state->next(kRecordsPerRead);
    if (!page) {
      mark_damaged_if_repairable(page.error());
      co_return page.error();
    }
    more = !page->empty();
    for (Record& record : *page) {
      if (record.erase) continue;
      ++read.keys;
      read.hash += hash_of(*record.item);
      bytes += record.item->value.size() + record.item->key.size() + 128;
      records.push_back(std::move(record));
      if (bytes < options_.snapshot_chunk_bytes) continue;
      send_chunk(to, *outgoing, chunk, std::exchange(records, {}), encryptor.get());
      const std::size_t window = kWindow * options_.snapshot_chunk_bytes;
      const std::size_t transfers = std::max<std::size_t>(transfers_.outgoing().size(), 1);
      SKIFF_CO_CHECK(co_await wait_acked(to, outgoing, window / transfers));
      bytes = 0;
      ++chunk.seq;
    }
  }
  SKIFF_CO_CHECK(check_state_read(read, expected));
  chunk.last = true;
  send_chunk(to, *outgoing, chunk, std::exchange(records, {}), encryptor.get());
  std::string last = outgoing->unacknowledged().back();
  SKIFF_CO_CHECK(co_await wait_acked(to, outgoing, 0));
  if (repair) co_return Result<void>();
  co_return co_await wait_installed(to, outgoing, std::move(last));
}

// Damage that the database has suffered since the start must not reach another server. One mismatch
// proves nothing: a volatile key from before the cluster was formed has no history, and is missed
// if it is written during the read.
Result<void> RaftLogImpl::check_state_read(const Digest& read, const Digest& expected) {
  digest_mismatches_ = read == expected ? 0 : digest_mismatches_ + 1;
  if (digest_mismatches_ == 0) return {};
  const Error error = make_error(Code::internal, store::kDamagedDatabase,
                                 "the database does not contain what was written to it");
  if (digest_mismatches_ > 1) mark_damaged_if_repairable(error);
  return error;
}

// Installing a large snapshot takes time. Resend the last chunk to poll the follower.
Task<Result<void>> RaftLogImpl::wait_installed(Id to, Transfers::Outgoing outgoing,
                                               std::string last) {
  auto wait = [](RaftLogImpl* log, Id server, OutgoingSnapshot* o) -> Task<Result<void>> {
    while (!o->stopped() && log->core_.match_index(server) < o->index()) {
      co_await log->change_signal_.wait();
    }
    co_return Result<void>();
  };
  for (int unanswered = 0; unanswered < kMaxSilentPolls && leading(); ++unanswered) {
    const std::uint64_t received = outgoing->ack_count();
    const auto done = co_await with_timeout(*env_.clock, kResendInterval, "snapshot installation",
                                            wait(this, to, outgoing.get()));
    if (done) co_return Result<void>();
    if (outgoing->ack_count() != received) unanswered = -1;
    send_frame(FrameType::snapshot, to, last);
  }
  co_return Error{Code::unavailable, "the peer has not installed the snapshot"};
}

void RaftLogImpl::send_chunk(Id to, OutgoingSnapshot& outgoing, SnapshotChunk chunk,
                             std::span<const Record> records, const store::Encryptor* encryptor) {
  const std::string encoded = encode_records(records, encryptor, cluster_version_);
  chunk.records = encoded;
  std::string payload = encode_chunk(chunk);
  transfers_.sent(chunk.seq, payload.size());
  send_frame(FrameType::snapshot, to, payload);
  outgoing.add(std::move(payload));
}

// Waits until at most `max_unacknowledged` bytes are unacknowledged, and resends lost ones.
Task<Result<void>> RaftLogImpl::wait_acked(Id to, Transfers::Outgoing outgoing,
                                           std::size_t max_unacknowledged) {
  int unanswered = 0;
  while (outgoing->unacknowledged_bytes() > max_unacknowledged) {
    if (outgoing->stopped() || !leading()) {
      co_return Error{Code::unavailable, "this server is no longer the leader"};
    }
    const auto received =
        co_await with_timeout(*env_.clock, kResendInterval, "snapshot acknowledgement",
                              outgoing->wait_beyond(outgoing->acknowledged()));
    if (received) {
      unanswered = 0;
      continue;
    }
    if (++unanswered > kMaxResends) co_return Error{Code::unavailable, "the peer does not respond"};
    for (const std::string& payload : outgoing->unacknowledged()) {
      send_frame(FrameType::snapshot, to, payload);
    }
  }
  co_return Result<void>();
}

void RaftLogImpl::receive_ack(const FrameHeader& header, std::string_view payload) {
  store::WireReader in(payload);
  const std::uint64_t transfer = in.fixed(8);
  const std::uint64_t received = in.number();
  const auto outgoing = transfers_.to(header.from);
  if (in.done() && outgoing) outgoing->acknowledge(transfer, received);
}

// --- From the leader.

void RaftLogImpl::receive_chunk(const FrameHeader& header, std::string_view payload) {
  auto chunk = decode_chunk(payload);
  if (!chunk) {
    throttled_log_(header.address, "invalid message from Raft peer", chunk.error());
    return;
  }
  if (leading() || chunk->term < core_.term()) return;
  if (transfers_.installing()) {
    if (transfers_.installing(chunk->transfer)) acknowledge(header.from, *chunk, chunk->seq + 1);
    return;
  }
  const IncomingSnapshot* before = transfers_.incoming();
  if (chunk->seq == 0 && (before == nullptr || before->transfer() != chunk->transfer)) {
    if (before != nullptr && before->term() > chunk->term) return;
    transfers_.receive(header.from, *chunk, options_.spool_directory);
    log::info("raft", "receiving a snapshot",
              {{"from", header.address}, {"index", chunk->metadata.index}});
  }
  IncomingSnapshot* snapshot = transfers_.incoming();
  if (snapshot == nullptr || !snapshot->is(header.from, chunk->transfer)) return;
  if (chunk->seq == snapshot->received()) {
    const auto records = decode_records(chunk->records, options_.encryptor.get());
    const Result<void> added = records ? snapshot->add(*chunk) : records.error();
    if (!added) {
      throttled_log_(header.address, "failed to receive snapshot", added.error());
      transfers_.take_incoming();
      return;
    }
  }
  acknowledge(header.from, *chunk, snapshot->received());
  if (snapshot->complete()) offer_snapshot(header);
}

void RaftLogImpl::acknowledge(Id to, const SnapshotChunk& chunk, std::uint64_t received) {
  std::string ack;
  store::put_fixed64(ack, chunk.transfer);
  store::put_number(ack, received);
  send_frame(FrameType::snapshot_ack, to, ack);
}

// Unless it is a repair, the core decides whether it is wanted.
void RaftLogImpl::offer_snapshot(const FrameHeader& header) {
  const std::shared_ptr<IncomingSnapshot> snapshot = transfers_.take_incoming();
  const SnapshotMetadata& metadata = snapshot->metadata();
  if (snapshot->repair() && (!damaged() || metadata.index < applied_)) return;
  const bool contradicts = contradicts_entries(*snapshot);
  if (snapshot->repair()) {
    if (contradicts) return give_up_log();
    transfers_.begin_install(snapshot->transfer());
    tasks_.spawn("raft repair", repair(snapshot));
    return;
  }
  skiff_message m{};
  m.type = SKIFF_SNAPSHOT;
  m.peer = header.from;
  m.address = header.address.c_str();
  m.term = snapshot->term();
  m.index = metadata.index;
  m.log_term = metadata.term;
  m.servers_index = metadata.servers_index;
  m.servers = metadata.servers.data();
  m.servers_size = metadata.servers.size();
  skiff_update update;
  const int rv = core_.receive(m, update);
  if (rv > 0) {
    throttled_log_(header.address, "failed to process snapshot",
                   {Code::internal, skiff_engine_error(rv)});
  }
  const bool wanted = update.snapshot;
  if (wanted) transfers_.begin_install(snapshot->transfer());
  process_update(update);
  if (wanted) tasks_.spawn("raft install", install(snapshot, contradicts));
}

// Update the inner log first. After a crash in between, it is ahead of the entries, and duplicates
// are skipped.
Task<void> RaftLogImpl::install(std::shared_ptr<IncomingSnapshot> snapshot, bool contradicts) {
  SnapshotMetadata metadata = snapshot->metadata();
  metadata.revision = snapshot->at().revision;
  co_await replace_inner(snapshot, contradicts);
  const std::uint64_t write = disk_.put_received_snapshot(metadata);
  entries_.reset(metadata.index + 1);
  co_await disk_.wait_written(write);
  applied_ = metadata.index;
  adopt_snapshot(*snapshot);
  skiff_update update;
  if (core_.snapshot_persisted(update) == 0) process_update(update);
  log::info("raft", "snapshot installed", {{"index", metadata.index}});
  after_event();
}

}  // namespace skiff::raft
