// Drives the Raft core: disk writes, outgoing and incoming messages, and timers.
#include "raft_log.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::raft {

namespace {

// Total entry bytes per message. A larger entry is sent alone.
constexpr std::size_t kMessageBytes = 512U << 10U;
constexpr Duration kDiskRetryDelay = std::chrono::seconds(1);
constexpr Duration kForeignServerTtl = std::chrono::seconds(10);
constexpr int kMaxLostEntryReports = 2;
constexpr Duration kTransferRetry = std::chrono::seconds(5);

}  // namespace

// --- Processing the output of a Raft step. `input_entries` holds its input entries, starting at
// index `input_first`.

void RaftLogImpl::process_update(skiff_update& update, std::span<const Entry> input_entries,
                                 Index input_first) {
  if (update.hard_state) {
    HardState state = disk_.state();
    state.term = core_.term();
    state.vote = core_.vote();
    persist_state(state);
  }
  if (update.n_entries > 0) process_entries(update, input_entries, input_first);
  if (update.snapshot) {
    // The core has dropped its entries already.
    SKIFF_ASSERT(transfers_.installing(), "Raft requested a snapshot that was not received");
    truncate(entries_.first());
    disk_.drop_entries();
  }
  for (std::uint32_t i = 0; i < update.n_messages; ++i) send_core(update.messages[i]);
  if (update.state) state_changed();
  if (update.commit) apply_signal_.notify_all();
  change_signal_.notify_all();
}

// Later messages may depend on this state, so hold them until it is durable.
void RaftLogImpl::persist_state(const HardState& state) {
  outbox_.hold_until(disk_.put_state(state));
}

void RaftLogImpl::truncate(Index from) {
  entries_.truncate(from);
  appends_.fail(from, {Code::unavailable,
                       "the leader changed; it is not known whether this write will be committed"});
}

void RaftLogImpl::process_entries(const skiff_update& update, std::span<const Entry> input_entries,
                                  Index input_first) {
  truncate(update.first);
  std::vector<Entry> entries;
  for (std::uint32_t i = 0; i < update.n_entries; ++i) {
    const skiff_entry& from = update.entries[i];
    Entry entry;
    if (from.data == nullptr) {  // the core's own
      entry.term = from.term;
      entry.kind = Entry::Kind::barrier;
      entry.data = std::make_shared<const std::string>();
    } else {
      entry = input_entries[update.first + i - input_first];
    }
    entries_.add(update.first + i, entry);
    entries.push_back(std::move(entry));
  }
  disk_.put_entries(update.first, entries);
}

void RaftLogImpl::send_core(const skiff_message& message) {
  if (message.type == SKIFF_SNAPSHOT) {
    start_snapshot(message.peer, core_.snapshot_index());
    return;
  }
  const auto to = find(message.peer);
  if (!to) return;
  if (message.type == SKIFF_APPEND) {
    Index& announced = peers_[message.peer].announced_commit;
    announced = std::max(announced, std::min(message.commit, message.index + message.n_entries));
  }
  if (message.type == SKIFF_APPEND && message.n_entries > 0) {
    send_append(message, *to);
    return;
  }
  send_frame_to(FrameType::core, *to, encode_core(message, {}, latency_.local()));
}

// The core would announce a commit only with the next entry or heartbeat, and forwarded writes and
// barriers wait for it.
void RaftLogImpl::announce_commit() {
  if (!leading()) return;
  for (auto& [id, peer] : peers_.all()) {
    const Index index = std::min(core_.committed(), core_.match_index(id));
    if (index <= peer.announced_commit || !entries_.has(index)) continue;
    peer.announced_commit = index;
    skiff_message message{};
    message.type = SKIFF_APPEND;
    message.term = core_.term();
    message.index = message.commit = index;
    message.log_term = entries_.term_of(index);
    send_frame(FrameType::commit, id, encode_core(message, {}, latency_.local()));
  }
}

// Splits large appends into several messages. A configuration entry always starts a message.
void RaftLogImpl::send_append(const skiff_message& message, const Server& to) {
  skiff_message part = message;
  std::vector<Entry> entries;
  std::size_t bytes = 0;
  const auto send = [&] {
    send_frame_to(FrameType::core, to, encode_core(part, entries, latency_.local()));
    part.index += entries.size();
    part.log_term = entries.back().term;
    entries.clear();
    bytes = 0;
  };
  Budget total(memory_share(Use::raft_queue));
  for (Index i = message.index + 1; i <= message.index + message.n_entries; ++i) {
    if (!entries_.has(i) || total.exceeded()) break;
    const Entry& entry = entries_.at(i);
    total.spend(entry.data->size());
    const bool full = bytes + entry.data->size() > kMessageBytes;
    if (!entries.empty() && (full || entry.kind == Entry::Kind::servers)) send();
    bytes += entry.data->size();
    entries.push_back(entry);
  }
  if (!entries.empty()) send();
}

void RaftLogImpl::send_frame(FrameType type, Id to, std::string_view payload) {
  if (const auto server = find(to)) send_frame_to(type, *server, payload);
}

void RaftLogImpl::send_frame_to(FrameType type, const Server& to, std::string_view payload) {
  FrameHeader header;
  header.type = type;
  header.cluster = disk_.state().cluster;
  header.from = options_.id;
  header.to = to.id;
  header.address = options_.address;
  std::string frame = make_frame(header, payload);
  send_through_others(to.id, frame);
  outbox_.send(to, std::move(frame));
}

void RaftLogImpl::state_changed() {
  const bool is_leader = leading();
  if (is_leader && !was_leading_) {
    led_term_ = core_.term();
    elected_ = env_.clock->now();
    term_start_index_ = entries_.last();
    removed_ = false;  // the removal entry was never committed
    appends_.begin_leadership();
    peers_.begin_leadership();
    comparisons_.clear();
    last_comparison_.reset();
    log::info("raft", "became Raft leader", {{"term", core_.term()}, {"index", term_start_index_}});
  } else if (!is_leader && was_leading_) {
    log::warn("raft", "lost Raft leadership", {{"term", core_.term()}});
    const Error lost{Code::unavailable,
                     "this server is no longer the leader; it is not known whether this write will "
                     "be committed"};
    appends_.fail(0, lost);
    rounds_.fail_all(lost);
    for (const auto& [id, out] : transfers_.outgoing()) {
      out->stop();
      out->wake();
    }
  }
  was_leading_ = is_leader;
  apply_signal_.notify_all();
}

// Runs after every event: rearms timers and notifies observers.
void RaftLogImpl::after_event() {
  if (!core_.started() || closed_) return;
  resolve_doubt();
  announce_commit();
  compare_when_due();
  adapt_election_timeout();
  arm_timer();
  const PublishedState before = published_;
  published_.leader = core_.leader();
  published_.term = core_.term();
  if (published_ != before) {
    // Pending requests have an unknown outcome and may never get a response.
    requests_.fail_all(
        {Code::unavailable, "the leader changed; it is not known whether the request was applied"});
  }
  published_.leader_role = leader_role();
  const bool changed = published_ != before;
  if (published_.leader_role != before.leader_role && listener_ != nullptr && started_)
    listener_->leader_changed();
  if (changed) status_signal_.notify_all();
  update_addresses_when_due();
}

// --- Time.

void RaftLogImpl::arm_timer() {
  if (closed_ || !started_) return;
  // A single-server cluster needs no heartbeats or election timeout.
  if (leading() && core_.size() == 1) return;
  const TimePoint when = core_.next_timeout();
  if (timer_deadline_ && *timer_deadline_ <= when) return;
  timer_deadline_ = when;
  tasks_.spawn("raft timer", sleep_then_tick(when));
}

Task<void> RaftLogImpl::sleep_then_tick(TimePoint when) {
  co_await env_.clock->sleep_until(when);
  if (timer_deadline_ && *timer_deadline_ == when) timer_deadline_.reset();
  tick();
}

// Followers still notice a lost leader after the configured timeout, however slow the disks are.
void RaftLogImpl::adapt_election_timeout() {
  const Duration base = options_.election_timeout;
  core_.set_election_timeout(core_.waits_for_disks() ? latency_.election_timeout(base) : base);
}

// A leader that cannot apply entries blocks the whole cluster, and its heartbeats prevent an
// election.
void RaftLogImpl::transfer_leadership_if_stuck() {
  if (!is_stuck()) return;
  const TimePoint now = env_.clock->now();
  if (!leading() || core_.voters() == 1 || now < next_transfer_attempt_) return;
  next_transfer_attempt_ = now + kTransferRetry;
  log::warn("raft", "transferring leadership because of a local failure",
            {{"error", local_failure()}});
  skiff_update update;
  if (core_.transfer(0, update) == 0) process_update(update);
}

void RaftLogImpl::tick() {
  if (closed_ || !started_) return;
  adapt_election_timeout();
  if (core_.timeout_due()) {
    skiff_update update;
    const int rv = core_.timeout(update);
    if (rv != 0) {
      throttled_log_("timeout", "failed to process Raft timeout",
                     {Code::internal, skiff_engine_error(rv)});
    }
    process_update(update);
  }
  // A message was lost, so start a new round.
  if (rounds_.abandon_if_expired(env_.clock->now(), options_.heartbeat)) next_round();
  if (retained_for_lagging_ > 0) compact_when_due();
  transfer_leadership_if_stuck();
  after_event();
}

// --- Disk writes. One runs at a time and contains all queued requests.

Task<void> RaftLogImpl::write_loop() {
  for (;;) {
    DiskQueue::Write write = co_await disk_.take();
    write.batch.committed =
        std::max(write.batch.committed, std::min<Index>(core_.committed(), entries_.last()));
    for (;;) {
      Entries::Batch copy = write.batch;
      Mutex::Lock lock = co_await entries_mutex_.lock();
      // A repair has stored a later state, which this batch may not fit.
      if (write.number <= rewritten_through_) break;
      latency_.write_began();
      const auto outcome = co_await options_.entries->write(std::move(copy));
      lock.reset();
      latency_.write_ended();
      if (outcome) break;
      write_failed(outcome.error());
      co_await env_.clock->sleep_for(kDiskRetryDelay);
    }
    if (!disk_.failure().empty()) {
      log::info("raft", "Raft log writes recovered");
      disk_.recovered();
      status_signal_.notify_all();
    }
    on_written(write);
  }
}

void RaftLogImpl::write_failed(const Error& error) {
  if (disk_.failed(error)) log::error("raft", "failed to write the Raft log", {{"error", error}});
  appends_.fail(0, {Code::unavailable, error.message});
  // These entries may still be committed, so accept no writes until their outcome is known.
  if (leading()) term_start_index_ = entries_.last();
  if (leading() && core_.voters() > 1) {
    skiff_update update;
    if (core_.transfer(0, update) == 0) process_update(update);
  }
  after_event();
  status_signal_.notify_all();
}

void RaftLogImpl::on_written(const DiskQueue::Write& write) {
  outbox_.written(write.number);
  disk_.written(write.number);
  const std::vector<Entry>& entries = write.batch.entries;
  // Some entries may have been replaced; the remaining ones form a prefix.
  std::size_t matching = entries.size();
  while (matching > 0 &&
         entries_.term_of(write.batch.first + matching - 1) != entries[matching - 1].term) {
    --matching;
  }
  if (matching > 0) {
    skiff_update update;
    if (core_.persisted(write.batch.first + matching - 1, update) == 0) process_update(update);
  }
  after_event();
}

// --- Incoming frames.

bool RaftLogImpl::accept_frame(const FrameHeader& header) {
  const std::string sender = fmt::format("server {} at {}", header.from, header.address);
  const std::uint64_t cluster = disk_.state().cluster;
  if (cluster != 0 && header.cluster != 0 && header.cluster != cluster) {
    foreign_server_ = header.address;
    foreign_until_ = env_.clock->now() + kForeignServerTtl;
  }
  if (header.from == options_.id) {
    throttled_log_(sender, "another server has this server's identity",
                   {Code::conflict, store::kRejoinAdvice});
    return false;
  }
  if (header.to != options_.id) {
    throttled_log_(sender, "received a message addressed to another server",
                   {Code::bad_request, "is one address used by two servers?"});
    return false;
  }
  HardState state = disk_.state();
  if (header.cluster != state.cluster) {
    if (state.cluster == 0 && header.cluster != 0 && (options_.start == Start::join || doubt()) &&
        (header.type == FrameType::core || header.type == FrameType::snapshot)) {
      state.cluster = header.cluster;
      state.self = options_.id;
      persist_state(state);
      log::info("raft", "joining cluster", {{"leader", header.address}});
    } else {
      throttled_log_(
          sender, "received a message from a different cluster",
          {Code::forbidden, std::string("the peer's cluster was reset or is a different one; ") +
                                store::kRejoinAdvice});
      return false;
    }
  }
  return true;
}

void RaftLogImpl::receive(std::string bytes) {
  if (closed_ || !started_ || overruled_) return;
  const auto frame = parse_frame(bytes);
  if (!frame) {
    throttled_log_("frame", "received an invalid Raft frame", frame.error());
    return;
  }
  if (pass_on(frame->header, bytes) || !accept_frame(frame->header)) return;
  peers_.record_contact(frame->header.from, frame->header.address, env_.clock->now());
  receive_frame(frame->header, frame->payload);
  after_event();
}

void RaftLogImpl::receive_frame(const FrameHeader& header, std::string_view payload) {
  // It could accept a deposed leader.
  if (has_lost_term() && header.type != FrameType::core && header.type != FrameType::log_report &&
      header.type != FrameType::not_a_member) {
    return;
  }
  switch (header.type) {
    case FrameType::log_report:
      return receive_log_report(header.from, payload);
    case FrameType::core:
    case FrameType::commit:
      return receive_core(header, payload);
    case FrameType::forward:
    case FrameType::read:
    case FrameType::change:
      return receive_request(header, payload);
    case FrameType::results:
    case FrameType::revision:
    case FrameType::changed:
      return receive_response(payload);
    case FrameType::confirm:
      return receive_confirm(header, payload);
    case FrameType::confirmed:
      return receive_confirmed(header, payload);
    case FrameType::snapshot:
      return receive_chunk(header, payload);
    case FrameType::snapshot_ack:
      return receive_ack(header, payload);
    case FrameType::not_a_member:
      return receive_non_member(header, payload);
    case FrameType::comparison_wanted:
    case FrameType::compare:
    case FrameType::report:
    case FrameType::verdict:
      return receive_comparison(header.type, header.from, payload);
  }
}

// A server that was removed while it was away may not know the present leader, so followers answer
// too. A candidate's log has the entry that added it, so one that has applied more has seen that.
bool RaftLogImpl::is_non_member(Id sender, const skiff_message& message) const {
  if (core_.find(sender)) return false;
  if (leading()) return true;
  return message.type == SKIFF_VOTE && message.index < applied_ && has_leader_contact() &&
         std::ranges::count(core_.committed_servers(), sender, &Server::id) == 0;
}

void RaftLogImpl::receive_core(const FrameHeader& header, std::string_view payload) {
  auto message = decode_core(payload);
  if (!message) {
    throttled_log_(header.address, "invalid message from Raft peer", message.error());
    return;
  }
  Peer& peer = peers_[header.from];
  if (is_non_member(header.from, message->fields)) {
    const TimePoint now = env_.clock->now();
    // Nobody else can have been elected, unless this server's files are a copy from before the
    // cluster grew. Without an answer, that leader reports this server too.
    if (core_.voters() == 1 && message->fields.type == SKIFF_APPEND &&
        message->fields.term >= core_.term()) {
      foreign_server_ = header.address;
      foreign_until_ = now + kForeignServerTtl;
      throttled_log_(header.address, "another server leads this cluster",
                     {Code::conflict,
                      std::string("is this data directory an old copy? ") + store::kRejoinAdvice});
      return;
    }
    if (!peer.notified_non_member || now - *peer.notified_non_member > std::chrono::seconds(1)) {
      peer.notified_non_member = now;
      std::string notice;
      store::put_number(notice, core_.term());
      send_frame(FrameType::not_a_member, header.from, notice);
    }
    return;
  }
  latency_.report(header.from, message->disk_latency);
  skiff_message& m = message->fields;
  if (!admit_in_doubt(m)) return answer_if_inquiry(header.from, m);
  if (m.type == SKIFF_APPEND && !admit_append(*message)) return;
  // The core takes over leadership only if both logs end alike. An idle leader never replaces the
  // further entries that an earlier leader has left here, and they are no reason to refuse.
  if (m.type == SKIFF_TIMEOUT_NOW && position_of(m.index).term == m.log_term) {
    m.index = entries_.last();
    m.log_term = position_of(m.index).term;
  }
  m.peer = header.from;
  m.address = header.address.c_str();
  std::vector<skiff_entry> entries;
  for (const Entry& entry : message->entries) entries.push_back(to_engine_entry(entry));
  m.n_entries = static_cast<std::uint32_t>(entries.size());
  m.entries = entries.data();
  skiff_update update;
  const int rv = core_.receive(m, update);
  // A single such result may just be old.
  if (rv == SKIFF_LOST && ++peer.lost_entry_reports >= kMaxLostEntryReports) {
    peer.failure =
        "it lost entries that it had acknowledged, and receives them again; check its disk";
    resend_lost_entries(header.from, m);
    throttled_log_(header.address, "Raft peer lost acknowledged entries",
                   {Code::internal, peer.failure});
  } else if (rv > 0) {
    throttled_log_(header.address, "failed to process message from Raft peer",
                   {Code::internal, skiff_engine_error(rv)});
  }
  if (rv == 0 && m.type == SKIFF_APPEND_RESULT && m.rejected == 0) {
    peer.lost_entry_reports = 0;
    peer.failure.clear();
  }
  if (header.type == FrameType::commit) update.n_messages = 0;
  process_update(update, message->entries, m.index + 1);
  answer_if_inquiry(header.from, m);
  if (m.type == SKIFF_APPEND && core_.leader() == header.from) {
    leader_contact_ = env_.clock->now();
    removed_ = false;
    request_comparison();
  }
}

void RaftLogImpl::receive_non_member(const FrameHeader& header, std::string_view payload) {
  store::WireReader in(payload);
  const Term term = in.number();
  if (!in.done() || removed_ || leading() || term < core_.term()) return;
  removed_ = true;
  // The server stops now, and would not receive the responses.
  requests_.fail_all(unavailable(
      "this server was removed from the cluster; it is not known whether the request was applied"));
  log::warn("raft", "this server was removed from the cluster", {{"reported_by", header.address}});
  status_signal_.notify_all();
}

std::optional<Server> RaftLogImpl::find(Id id) const {
  std::optional<Server> server = core_.find(id);
  const std::string* address = id == options_.id ? &options_.address : peers_.reported_address(id);
  if (address == nullptr) return server;
  if (!server) server.emplace().id = id;
  server->address = *address;
  return server;
}

}  // namespace skiff::raft
