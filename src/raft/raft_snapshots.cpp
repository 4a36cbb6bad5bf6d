// Sends the inner log's state in chunks to a follower that needs compacted entries
// (InstallSnapshot). Only a few chunks are in flight at once, and the receiver installs the state
// when it is complete.
#include "raft_log.hpp"
#include "skiff/base/log.hpp"
#include "skiff/store/format.hpp"

namespace skiff::raft {

using store::Record;

namespace {

constexpr std::size_t kWindow = 4;  // parts that were not acknowledged yet
constexpr std::size_t kRecordsPerRead = 1024;
constexpr Duration kResendInterval = std::chrono::seconds(1);
constexpr int kMaxResends = 15;     // retries without a response
constexpr int kMaxSilentPolls = 3;  // of those once the server has everything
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
  const auto out = transfers_.begin(to, wanted);
  if (out) tasks_.spawn("raft snapshot", send_snapshot(to, out));
}

Task<void> RaftLogImpl::send_snapshot(Id to, Transfers::Outgoing out) {
  // The receiver may be the only server that can verify this one, so the wait is bounded.
  if (integrity_ != Integrity::verified) co_await env_.clock->sleep_for(options_.election_timeout);
  bool repair = out->wanted() == 0;  // one attempt; a server that is still damaged reports it again
  while (!out->stopped() && leading() && (repair || core_.matched(to) < out->wanted())) {
    const auto outcome = co_await send_state(to, out, std::exchange(repair, false));
    if (outcome) continue;
    log::warn("raft", "failed to send snapshot; retrying",
              {{"server", to}, {"error", outcome.error()}});
    do {
      co_await env_.clock->sleep_for(kResendInterval);
    } while (!out->stopped() && leading() && !recently_active(to));
  }
  transfers_.end(to, out);
  status_signal_.notify_all();
}

// The newest state that the inner log can be brought to: newer than the core thinks is fine.
Task<Result<void>> RaftLogImpl::send_state(Id to, Transfers::Outgoing out, bool repair) {
  if (!integrity_problem_.empty()) co_return unavailable(integrity_problem_);
  SnapshotPart part;
  part.repair = repair;
  out->begin(env_.random->next(), applied_);
  part.transfer = out->transfer();
  part.term = core_.term();
  part.mark.index = applied_;
  part.mark.term =
      applied_ == disk_.snapshot().index ? disk_.snapshot().term : entries_.term_of(applied_);
  part.mark.servers = encode_servers(core_.committed_servers());
  part.mark.servers_index = core_.servers_index();
  part.at.revision = applied_revision_;
  part.at.compacted = applied_revision_;
  part.at.resumable = applied_revision_;
  const Digest expected = digest_.at(applied_revision_);
  Digest read{expected.revision};
  ++peers_[to].snapshots;
  if (part.mark.term == 0) co_return Error{Code::unavailable, "no entry has been applied yet"};
  log::info("raft", "sending a snapshot", {{"server", to}, {"index", part.mark.index}});
  SKIFF_CO_TRY(const InnerLog::Handle inner, co_await flushed_inner());
  std::vector<Record> records;
  std::size_t bytes = 0;
  const auto state = inner->read_state(store::Range(), expected.revision);
  for (bool more = true; more;) {
    auto some = co_await state->next(kRecordsPerRead);
    if (!some) {
      check_for_damage(some.error());
      co_return some.error();
    }
    more = some->size() >= kRecordsPerRead;
    for (Record& record : *some) {
      if (record.erase) continue;
      ++read.keys;
      read.hash += hash_of(*record.item);
      bytes += record.item->value.size() + record.item->key.size() + 128;
      records.push_back(std::move(record));
      if (bytes < options_.snapshot_chunk_bytes) continue;
      const std::string encoded = encode_records(records, options_.encryptor.get());
      part.records = encoded;
      SKIFF_CO_CHECK(co_await send_part(to, out, part));
      records.clear();
      bytes = 0;
      ++part.seq;
    }
  }
  SKIFF_CO_CHECK(check_state_read(read, expected));
  const std::string encoded = encode_records(records, options_.encryptor.get());
  part.records = encoded;
  part.last = true;
  SKIFF_CO_CHECK(co_await send_part(to, out, part));
  std::string last = out->unacknowledged().back();
  SKIFF_CO_CHECK(co_await wait_acked(to, out, 0));
  if (repair) co_return Result<void>();
  co_return co_await wait_installed(to, out, std::move(last));
}

// Damage that the database has suffered since the start must not reach another server. One mismatch
// proves nothing: a volatile key from before the cluster was formed has no history, and is missed
// if it is written during the read.
Result<void> RaftLogImpl::check_state_read(const Digest& read, const Digest& expected) {
  wrong_reads_ = read == expected ? 0 : wrong_reads_ + 1;
  if (wrong_reads_ == 0) return {};
  const Error error = make_error(Code::internal, store::kDamagedDatabase,
                                 "the database does not contain what was written to it");
  if (wrong_reads_ > 1) check_for_damage(error);
  return error;
}

// Installing a large snapshot takes time. Resend the last part to poll the follower.
Task<Result<void>> RaftLogImpl::wait_installed(Id to, Transfers::Outgoing out, std::string last) {
  auto wait = [](RaftLogImpl* log, Id server, OutgoingSnapshot* o) -> Task<Result<void>> {
    while (!o->stopped() && log->core_.matched(server) < o->index()) {
      co_await log->change_signal_.wait();
    }
    co_return Result<void>();
  };
  for (int silent = 0; silent < kMaxSilentPolls && leading(); ++silent) {
    const std::uint64_t received = out->ack_count();
    auto waiting = wait(this, to, out.get());
    const auto done = co_await with_timeout(*env_.clock, kResendInterval, "snapshot installation",
                                            std::move(waiting));
    if (done) co_return Result<void>();
    if (out->ack_count() != received) silent = -1;
    send_frame(FrameType::snapshot, to, last);
  }
  co_return Error{Code::unavailable, "the peer has not installed the snapshot"};
}

Task<Result<void>> RaftLogImpl::send_part(Id to, Transfers::Outgoing out, SnapshotPart part) {
  std::string payload = encode_part(part);
  transfers_.sent(part.seq, payload.size());
  send_frame(FrameType::snapshot, to, payload);
  out->add(std::move(payload));
  return wait_acked(to, std::move(out), kWindow);
}

// Waits until at most `at_most` parts are unacknowledged, and resends lost parts.
Task<Result<void>> RaftLogImpl::wait_acked(Id to, Transfers::Outgoing out, std::size_t at_most) {
  int silent = 0;
  while (out->unacknowledged().size() > at_most) {
    if (out->stopped() || !leading()) {
      co_return Error{Code::unavailable, "this server is no longer the leader"};
    }
    auto waiting = out->wait_beyond(out->acknowledged());
    const auto received = co_await with_timeout(*env_.clock, kResendInterval,
                                                "snapshot acknowledgement", std::move(waiting));
    if (received) {
      silent = 0;
      continue;
    }
    if (++silent > kMaxResends) co_return Error{Code::unavailable, "the peer does not respond"};
    for (const std::string& payload : out->unacknowledged()) {
      send_frame(FrameType::snapshot, to, payload);
    }
  }
  co_return Result<void>();
}

void RaftLogImpl::receive_ack(const FrameHeader& header, std::string_view payload) {
  WireReader in(payload);
  const std::uint64_t transfer = in.fixed(8);
  const std::uint64_t received = in.number();
  const auto out = transfers_.to(header.from);
  if (in.done() && out) out->acknowledge(transfer, received);
}

// --- From the leader.

void RaftLogImpl::receive_part(const FrameHeader& header, std::string_view payload) {
  auto part = decode_part(payload);
  if (!part) {
    throttled_log_(header.address, "invalid message from Raft peer", part.error());
    return;
  }
  if (leading() || part->term < core_.term()) return;
  if (transfers_.installing()) {
    if (transfers_.installing(part->transfer)) acknowledge(header.from, *part, part->seq + 1);
    return;
  }
  const IncomingSnapshot* before = transfers_.incoming();
  if (part->seq == 0 && (before == nullptr || before->transfer() != part->transfer)) {
    if (before != nullptr && before->term() > part->term) return;
    transfers_.receive(header.from, *part);
    log::info("raft", "receiving a snapshot",
              {{"from", header.address}, {"index", part->mark.index}});
  }
  IncomingSnapshot* snapshot = transfers_.incoming();
  if (snapshot == nullptr || !snapshot->is(header.from, part->transfer)) return;
  if (part->seq == snapshot->received()) {
    auto records = decode_records(part->records, options_.encryptor.get());
    if (!records) {
      throttled_log_(header.address, "failed to decode snapshot", records.error());
      transfers_.take_incoming();
      return;
    }
    snapshot->add(*part, std::move(*records));
  }
  acknowledge(header.from, *part, snapshot->received());
  if (snapshot->complete()) offer_snapshot(header);
}

void RaftLogImpl::acknowledge(Id to, const SnapshotPart& part, std::uint64_t received) {
  std::string ack;
  put_fixed64(ack, part.transfer);
  put_number(ack, received);
  send_frame(FrameType::snapshot_ack, to, ack);
}

// Unless it is a repair, the core decides whether it is wanted.
void RaftLogImpl::offer_snapshot(const FrameHeader& header) {
  const std::shared_ptr<IncomingSnapshot> snapshot = transfers_.take_incoming();
  const SnapshotMark& mark = snapshot->mark();
  if (snapshot->repair()) {
    if (!damaged() || mark.index < applied_) return;
    transfers_.begin_install(snapshot->transfer());
    tasks_.spawn("raft repair", repair(snapshot));
    return;
  }
  skiff_message m{};
  m.type = SKIFF_SNAPSHOT;
  m.peer = header.from;
  m.address = header.address.c_str();
  m.term = snapshot->term();
  m.index = mark.index;
  m.log_term = mark.term;
  m.servers_index = mark.servers_index;
  m.servers = mark.servers.data();
  m.servers_size = mark.servers.size();
  skiff_update update;
  const int rv = core_.receive(m, update);
  if (rv > 0) {
    throttled_log_(header.address, "failed to process snapshot",
                   {Code::internal, skiff_engine_error(rv)});
  }
  const bool wanted = update.snapshot;
  if (wanted) transfers_.begin_install(snapshot->transfer());
  process_update(update);
  if (wanted) tasks_.spawn("raft install", install(snapshot));
}

// Update the inner log first. After a crash in between, it is ahead of the entries, and duplicates
// are skipped.
Task<void> RaftLogImpl::install(std::shared_ptr<IncomingSnapshot> snapshot) {
  SnapshotMark mark = snapshot->mark();
  mark.revision = snapshot->at().revision;
  co_await replace_inner(snapshot);
  const std::uint64_t write = disk_.put_received_snapshot(mark);
  entries_.reset(mark.index + 1);
  co_await disk_.wait_written(write);
  applied_ = mark.index;
  adopt_snapshot(*snapshot);
  skiff_update update;
  if (core_.snapshot_persisted(update) == 0) process_update(update);
  log::info("raft", "snapshot installed", {{"index", mark.index}});
  after_event();
}

}  // namespace skiff::raft
