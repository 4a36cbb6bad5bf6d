// Recovers from damage to this server's files: keeps a server that may have lost entries out of
// elections that it could mislead, and rewrites files from memory. See "Lost entries" in
// docs/internals/raft.md.
#include "raft_log.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/format.hpp"
#include "storage/segment_format.hpp"

namespace skiff::raft {
namespace {

constexpr Index kMaxResentEntries = 1024;

// An inquiry is a request for a vote that every release refuses, but whose term it adopts. Its
// index keeps the receiver from taking the sender for a removed server.
skiff_message make_inquiry(Term term, std::uint64_t nonce) {
  skiff_message m{};
  m.type = SKIFF_VOTE;
  m.version = 2;
  m.disrupt = true;
  m.term = term;
  m.index = kUnknown;
  m.commit = nonce;
  return m;
}

bool is_inquiry(const skiff_message& m) { return m.type == SKIFF_VOTE && m.index == kUnknown; }

bool is_only_voter(Id id, const std::string& encoded) {
  const Result<Servers> servers = decode_servers(encoded);
  return servers && std::ranges::all_of(*servers, [id](const Server& s) {
           return (s.id == id) == (s.role == Role::voter);
         });
}

std::string describe_rewrite(const std::string& damage, std::string_view source,
                             const std::string& kept_in) {
  const std::string text = fmt::format("{}; skiff rewrote the Raft log from {}", damage, source);
  return kept_in.empty() ? text : text + ", and kept the damaged files in " + kept_in;
}

}  // namespace

// --- At the start.

// Settles a doubt that no other server can, and replaces damaged files.
Task<Result<void>> RaftLogImpl::recover_entries(Entries::Loaded* loaded) {
  std::optional<Doubt>& doubt = loaded->state.doubt;
  const Position last = last_position(*loaded);
  const bool lost = doubt && doubt->stored > last;
  const bool reset = options_.start == Start::reset;
  // The files keep the doubt until the next term is written, because a reset may still fail.
  Entries::Loaded intact = loaded->damage.empty() ? Entries::Loaded() : *loaded;
  const bool alone = doubt && (doubt->servers.empty() ? options_.only_member
                                                      : is_only_voter(options_.id, doubt->servers));
  if (alone || (doubt && reset)) {
    if (lost && !reset) {
      const std::string which =
          doubt->stored.index == kUnknown
              ? "its last entries"
              : fmt::format("entries {} to {}", last.index + 1, doubt->stored.index);
      co_return make_error(
          Code::internal, store::kDamagedDatabase,
          fmt::format("{}, and no other server has {}; to continue without their writes, run skiff "
                      "server --cluster-reset once",
                      loaded->damage.empty() ? "the Raft log is incomplete" : loaded->damage,
                      which));
    }
    if (lost) log::error("raft", "continuing without lost entries", {{"last_index", last.index}});
    doubt.reset();
  }
  if (loaded->damage.empty()) co_return Result<void>();
  log::error("raft", "the Raft log is damaged", {{"error", loaded->damage}});
  SKIFF_CO_TRY(const std::string kept_in, co_await options_.entries->rewrite(std::move(intact)));
  const char* source = doubt  ? "its intact records and the other servers"
                       : lost ? "its intact records, without the later writes"
                              : "its intact records";
  if (options_.on_entries_repaired)
    options_.on_entries_repaired(describe_rewrite(loaded->damage, source, kept_in));
  co_return Result<void>();
}

// A new term makes the leader forget what this server has acknowledged.
void RaftLogImpl::begin_doubt() {
  if (!doubt()) return;
  log::warn("raft", "this server may have lost entries, and asks the others before it votes");
  inquiry_nonce_ = env_.random->next() % kUnknown;
  HardState state = disk_.state();
  if (has_lost_term() || state.term > state.doubt->term) return;
  state.term = state.doubt->term + 1;
  state.vote = 0;
  persist_state(state);
}

// --- While in doubt.

Position RaftLogImpl::position_of(Index index) const {
  const SnapshotMetadata& snapshot = disk_.snapshot();
  return {index == snapshot.index ? snapshot.term : entries_.term_of(index), index};
}

void RaftLogImpl::set_doubt(std::optional<Doubt> doubt) {
  HardState state = disk_.state();
  state.doubt = std::move(doubt);
  persist_state(state);
  status_signal_.notify_all();
}

void RaftLogImpl::resolve_doubt() {
  if (!doubt() || transfers_.installing()) return;
  const Position last = position_of(core_.stored());
  const DoubtOutcome outcome = evaluate_doubt(options_.id, last, *doubt(), log_reports_);
  if (last >= outcome.doubt.bound) {
    log::info("raft", "this server has all entries that it may have acknowledged");
    log_reports_.clear();
    core_.set_abstains(false);
    return set_doubt(std::nullopt);
  }
  const bool learned_term = has_lost_term() && outcome.doubt.term != kUnknown;
  if (learned_term) {  // first, so that no write has the doubt's term with an older own one
    skiff_message m = make_inquiry(outcome.doubt.term + 1, 0);
    m.peer = ~options_.id;
    m.address = "";
    skiff_update update;
    core_.receive(m, update);
    update.n_messages = 0;
    process_update(update);
  }
  if (outcome.doubt != *doubt()) set_doubt(outcome.doubt);
  const TimePoint now = env_.clock->now();
  if (now < next_inquiry_ && !learned_term) return;
  next_inquiry_ = now + options_.heartbeat;
  inquire(outcome.missing);
}

// Those that have answered are asked again, because their logs change.
void RaftLogImpl::inquire(const Servers& missing) {
  const Term term = has_lost_term() ? 1 : core_.term();
  const std::string inquiry = encode_core(make_inquiry(term, inquiry_nonce_), {}, latency_.local());
  for (const auto& [id, peer] : peers_.all()) send_frame(FrameType::core, id, inquiry);
  for (const Server& server : missing) {
    if (peers_.find(server.id) == nullptr) send_frame_to(FrameType::core, server, inquiry);
  }
}

// Returns false if the core must not see the message, which it may change.
bool RaftLogImpl::admit_in_doubt(skiff_message& m) {
  if (!doubt()) return true;
  if (has_lost_term() || m.type == SKIFF_TIMEOUT_NOW) return false;
  if (m.type != SKIFF_VOTE || is_inquiry(m)) return true;
  const Position last{m.log_term, m.index};
  if (last < doubt()->bound) m.log_term = m.index = 0;  // the core refuses that
  return true;
}

void RaftLogImpl::receive_log_report(Id from, std::string_view payload) {
  store::WireReader in(payload);
  const std::uint64_t nonce = in.fixed(8);
  Result<LogReport> report = get_log_report(in);
  if (report && doubt() && nonce == inquiry_nonce_) log_reports_[from] = std::move(*report);
}

std::string RaftLogImpl::doubt_problem() const {
  const DoubtOutcome outcome =
      evaluate_doubt(options_.id, position_of(core_.stored()), *doubt(), log_reports_);
  if (outcome.data_lost) {
    return "the Raft logs of a majority of the servers are damaged, and acknowledged writes may be "
           "lost; to continue without them, stop all servers and run skiff server --cluster-reset "
           "on the one with the most intact data";
  }
  std::vector<std::string> missing;
  for (const Server& server : outcome.missing) missing.push_back(server.address);
  return "this server may have lost entries of its Raft log, and waits for " +
         (missing.empty() ? "the other servers" : join(missing, " and "));
}

// --- On the other servers.

// Call after the core has seen `m`, so that the report has the new term.
void RaftLogImpl::answer_if_inquiry(Id from, const skiff_message& m) {
  if (!is_inquiry(m) || transfers_.installing()) return;
  // An entry of this term ends the doubt, even if some server does not answer.
  if (leading() && position_of(entries_.last()).term != core_.term()) (void)submit_barrier();
  LogReport report;
  report.term = has_lost_term() ? kUnknown : core_.term();
  report.last = position_of(entries_.last());
  report.led = led_term_;
  if (!doubt()) {
    report.servers = core_.servers();
  } else {
    report.stored = doubt()->stored;
    if (auto servers = decode_servers(doubt()->servers)) report.servers = std::move(*servers);
  }
  send_frame(FrameType::log_report, from, encode_log_report(m.commit, report));
}

// For a follower that has lost entries without knowing it, as after a restore of its disk. The core
// never resends what was acknowledged, and a new election would let that follower vote.
void RaftLogImpl::resend_lost_entries(Id to, const skiff_message& rejection) {
  const TimePoint now = env_.clock->now();
  if (now < peers_[to].next_resend || transfers_.to(to)) return;
  peers_[to].next_resend = now + options_.heartbeat;
  const Position from = position_of(std::min(rejection.index, rejection.rejected - 1));
  if (from.term == 0 || !entries_.has(from.index + 1))
    return start_snapshot(to, core_.match_index(to));
  skiff_message m{};
  m.type = SKIFF_APPEND;
  m.peer = to;
  m.term = core_.term();
  m.index = from.index;
  m.log_term = from.term;
  m.commit = core_.committed();
  m.n_entries = static_cast<std::uint32_t>(std::min(entries_.last() - m.index, kMaxResentEntries));
  send_core(m);
}

// --- Checks and repairs while running.

Task<Result<void>> RaftLogImpl::check_entries() {
  SKIFF_CO_TRY(std::string damage, co_await options_.entries->check());
  if (!damage.empty()) entries_damage_ = std::move(damage);
  co_return Result<void>();
}

Task<Result<std::string>> RaftLogImpl::repair_entries() {
  const auto lock = co_await entries_mutex_.lock();
  if (transfers_.installing()) co_return unavailable("a snapshot is being installed");
  Entries::Loaded content;
  content.state = disk_.state();
  content.snapshot = disk_.snapshot();
  content.first = entries_.first();
  for (Index i = entries_.first(); entries_.has(i); ++i) content.entries.push_back(entries_.at(i));
  content.committed = std::min(core_.committed(), core_.stored());
  const std::uint64_t included = disk_.queued();
  SKIFF_CO_TRY(const std::string kept_in, co_await options_.entries->rewrite(std::move(content)));
  rewritten_through_ = included;
  co_return describe_rewrite(std::exchange(entries_damage_, ""), "memory", kept_in);
}

Task<Result<void>> RaftLogImpl::check_inner(store::CheckScope scope) {
  if (!integrity_problem_.empty() || inner_.repairable() == nullptr) co_return Result<void>();
  const InnerLog::Handle in_use = inner_.use();
  co_return co_await inner_.repairable()->check(scope);
}

bool RaftLogImpl::has_damaged_inner() const {
  const store::RepairableLog* inner = inner_.repairable();
  return integrity_problem_.empty() && inner != nullptr && inner->is_damaged();
}

Task<Result<store::Repair>> RaftLogImpl::repair_inner(store::Store* store) {
  if (!has_damaged_inner() || transfers_.installing())
    co_return unavailable("the database is being replaced");
  co_return co_await inner_.repair(store);
}

std::optional<store::Repair> RaftLogImpl::inner_repair_at_start() const {
  const store::RepairableLog* inner = inner_.repairable();
  return inner != nullptr ? inner->repair_at_start() : std::nullopt;
}

}  // namespace skiff::raft
