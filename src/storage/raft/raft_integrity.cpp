// Compares the servers' state, and repairs a server whose state is wrong. The leader names a log
// index, every server reports its digest when it has applied exactly that index, and the leader
// sends each its verdict. Nothing is written to disk. See docs/internals/raft.md.
#include "raft_log.hpp"
#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::raft {
namespace {

// Several comparisons stay open, so that a lagging server's report still counts.
constexpr std::size_t kMaxComparisons = 64;

constexpr std::string_view kDisputeAdvice =
    ", and no majority shows which is right; start the missing servers, or stop the server whose "
    "data is wrong, move its database away and start it again";

// What the leader reports about another server.
std::string describe_peer(Integrity integrity) {
  switch (integrity) {
    case Integrity::verified:
      return "";
    case Integrity::unverified:
      return "its data has not been verified yet";
    case Integrity::disputed:
      return "its data differs from another server's" + std::string(kDisputeAdvice);
    case Integrity::damaged:
      break;
  }
  return "its database is damaged or differs from the majority's, and is being repaired";
}

}  // namespace

// --- This server's state.

void RaftLogImpl::set_integrity(Integrity integrity, std::string problem) {
  if (integrity == integrity_) return;
  if (!problem.empty()) {
    log::error("raft", "this server does not serve its data", {{"error", problem}});
  } else if (!integrity_problem_.empty()) {
    log::info("raft", "this server's data is no longer in doubt");
  }
  integrity_ = integrity;
  integrity_problem_ = std::move(problem);
  apply_signal_.notify_all();
  change_signal_.notify_all();
  status_signal_.notify_all();
}

void RaftLogImpl::mark_damaged(const std::string& cause) {
  if (!damaged()) damage_cause_ = cause;
  set_integrity(Integrity::damaged,
                "waiting to repair the database from another server, because " + cause);
  requested_reports_.clear();
}

// The only voter cannot be repaired, so it continues with the state that it has in memory.
void RaftLogImpl::mark_damaged_if_repairable(const Error& error) {
  if (error.reason == store::kDamagedDatabase && core_.voters() > 1) mark_damaged(error.message);
}

void RaftLogImpl::state_loaded(Index index) {
  nonce_ = env_.random->next();
  loaded_index_ = index;
  requested_reports_.clear();
}

// Call when the inner log has been replaced by `snapshot`.
void RaftLogImpl::adopt_snapshot(const IncomingSnapshot& snapshot) {
  applied_revision_ = snapshot.at().revision;
  apply_error_.clear();
  digest_ = StateDigest();
  state_loaded(snapshot.metadata().index);
  if (integrity_ != Integrity::verified) set_integrity(Integrity::unverified, "");
  transfers_.end_install();
  const store::StateSource state = [&](const std::function<void(store::Record)>& each) {
    return snapshot.read(options_.encryptor.get(), [&](store::Record record) {
      track_applied(record);
      each(std::move(record));
    });
  };
  const Result<void> loaded = listener_ != nullptr
                                  ? store::replace_state(*listener_, snapshot.at(), state)
                                  : state([](const store::Record&) {});
  // A part of the state must not be served. The next start finds all of it in the inner log.
  if (!loaded) abort_with_cause("failed to read a received snapshot; check the disk");
  apply_signal_.notify_all();
  status_signal_.notify_all();
}

// Replaces only the state. The term, the vote and the entries stay, as Raft's safety requires.
// Entries that the snapshot already contains are skipped by their revisions when they are applied.
Task<void> RaftLogImpl::repair(std::shared_ptr<IncomingSnapshot> snapshot) {
  co_await replace_inner(snapshot, false);
  SnapshotMetadata metadata = disk_.snapshot();
  metadata.revision = snapshot->at().revision;
  if (metadata.index != 0) disk_.put_snapshot(std::move(metadata), entries_.first());
  adopt_snapshot(*snapshot);
  log::info("raft", "repaired the database", {{"revision", applied_revision_}});
  after_event();
}

// A database that is in doubt is kept, and is not touched before its replacement has arrived.
Task<void> RaftLogImpl::replace_inner(std::shared_ptr<IncomingSnapshot> snapshot,
                                      bool contradicts) {
  std::string damage = damaged() ? damage_cause_ : integrity_problem_;
  if (has_damaged_inner()) damage = "the database is damaged";
  if (options_.on_overruled && (contradicts || snapshot->at().revision < applied_revision_)) {
    options_.on_overruled(Overruled::database);
    if (damage.empty()) damage = "the database has writes that the other servers lack";
    (void)co_await inner_.flush();  // for the copy that is kept; a full disk must not stop this
  }
  if (!damage.empty() && options_.recreate_inner) co_await inner_.reopen(&options_.recreate_inner);
  auto state = [snapshot, encryptor = options_.encryptor](const auto& each) {
    return snapshot->read(encryptor.get(), each);
  };
  co_await inner_.replace(snapshot->at(), std::move(state));
  if (!damage.empty() && options_.on_inner_replaced) options_.on_inner_replaced(damage);
}

// --- Reporting, on every server.

void RaftLogImpl::send_to_leader(FrameType type, std::string_view payload) {
  if (leading()) {
    receive_comparison(type, options_.id, payload);
  } else {
    send_frame(type, core_.leader(), payload);
  }
}

// Called for each message from the leader.
void RaftLogImpl::request_comparison() {
  if (integrity_ == Integrity::verified || transfers_.installing()) return;
  const TimePoint now = env_.clock->now();
  if (now < next_comparison_request_) return;
  next_comparison_request_ = now + options_.heartbeat / 2;
  std::string request;
  store::put_fixed64(request, nonce_);
  send_to_leader(FrameType::comparison_wanted, request);
}

void RaftLogImpl::report_when_applied(Index index) {
  if (transfers_.installing()) return;
  if (damaged()) return send_report(index);
  // The state of a snapshot may be ahead of `applied_`.
  if (index < std::max(applied_, loaded_index_)) return;
  if (requested_reports_.size() >= kMaxComparisons) {
    requested_reports_.erase(std::prev(requested_reports_.end()));
  }
  requested_reports_.insert(index);
  send_due_reports();
}

// Call after each applied entry.
void RaftLogImpl::send_due_reports() {
  while (!requested_reports_.empty() && *requested_reports_.begin() <= applied_) {
    const Index index = *requested_reports_.begin();
    requested_reports_.erase(requested_reports_.begin());
    if (index == applied_) send_report(index);
  }
}

void RaftLogImpl::send_report(Index index) {
  StateReport report;
  if (!damaged()) report.digest = digest_.at(applied_revision_);
  report.verified = integrity_ == Integrity::verified;
  report.nonce = nonce_;
  send_to_leader(FrameType::report, encode_report(index, report));
}

void RaftLogImpl::apply_comparison_result(Integrity verdict, Index index) {
  if (damaged() || transfers_.installing()) return;
  if (verdict == Integrity::verified) {
    set_integrity(verdict, "");
  } else if (verdict == Integrity::disputed) {
    set_integrity(verdict,
                  "this server's data differs from another server's" + std::string(kDisputeAdvice));
  } else if (verdict == Integrity::damaged) {
    mark_damaged(fmt::format("its contents differ from the majority's at Raft index {}", index));
  }
}

void RaftLogImpl::receive_comparison(FrameType type, Id from, std::string_view payload) {
  store::WireReader in(payload);
  if (type == FrameType::comparison_wanted) {
    if (!leading() || !core_.find(from)) return;
    comparison_wanted_ = true;
    Peer& peer = peers_[from];
    // The request may have been sent before the verdict arrived.
    if (peer.integrity == Integrity::verified && in.fixed(8) != peer.compared_nonce) {
      peer.integrity = Integrity::unverified;
    }
    return;
  }
  const Index index = in.number();
  if (type == FrameType::report) {
    const StateReport report = get_report(in);
    if (in.done() && leading()) receive_report(from, index, report);
    return;
  }
  if (in.number() != core_.term() || from != core_.leader()) return;
  if (type == FrameType::compare) {
    if (!in.done()) return;
    // The index was the end of the leader's log, but this frame alone may be a delayed one.
    if (std::max(index, evidence_.first_commit) < applied_at_start_) note_conflict(core_.term());
    report_when_applied(index);
    return;
  }
  const std::uint64_t nonce = in.fixed(8);
  const std::uint64_t verdict = in.number();
  if (in.done() && nonce == nonce_ && verdict <= static_cast<std::uint64_t>(Integrity::damaged)) {
    apply_comparison_result(static_cast<Integrity>(verdict), index);
  }
}

// --- Deciding, on the leader.

void RaftLogImpl::send_to_member(FrameType type, Id to, std::string_view payload) {
  if (to == options_.id) {
    receive_comparison(type, to, payload);
  } else {
    send_frame(type, to, payload);
  }
}

void RaftLogImpl::compare_when_due() {
  if (!leading() || closing_) return;
  if (integrity_ != Integrity::verified && !damaged() && core_.voters() == 1) {
    set_integrity(Integrity::verified, "");
  }
  if (core_.size() == 1) return;
  const bool urgent = comparison_wanted_ || integrity_ != Integrity::verified;
  const TimePoint now = env_.clock->now();
  const Duration interval = urgent ? options_.heartbeat / 2 : options_.comparison_interval;
  if (last_comparison_ && now - *last_comparison_ < interval) return;
  last_comparison_ = now;
  comparison_wanted_ = false;
  // No server can have applied more than this.
  const Index index = core_.last();
  if (comparisons_.size() >= kMaxComparisons && !comparisons_.contains(index)) {
    comparisons_.erase(comparisons_.begin());
  }
  comparisons_.try_emplace(index);
  std::string request;
  store::put_number(request, index);
  store::put_number(request, core_.term());
  for (const Server& server : core_.servers()) {
    send_to_member(FrameType::compare, server.id, request);
  }
}

void RaftLogImpl::receive_report(Id from, Index index, const StateReport& report) {
  const auto found = comparisons_.find(index);
  if (found == comparisons_.end() || !core_.find(from)) return;
  Comparison& comparison = found->second;
  comparison.reports.insert_or_assign(from, report);
  comparison.announced.erase(from);
  std::set<Id> voters;
  for (const Server& server : core_.servers()) {
    if (server.role == Role::voter) voters.insert(server.id);
  }
  comparison.complete = std::ranges::all_of(
      voters, [&](Id id) { return comparison.reports.contains(id) || is_down(id); });
  Id successor = 0;
  for (const auto& [id, reported] : comparison.reports) {
    const Integrity verdict = evaluate_integrity(comparison, id, options_.id, voters);
    // A damaged leader cannot send the snapshot that a lagging server needs before it can report,
    // so it also yields to a server that is not verified.
    const bool better = verdict == Integrity::verified ||
                        (successor == 0 && damaged() && verdict != Integrity::damaged);
    if (better && id != options_.id && voters.contains(id)) successor = id;
    const auto [announced, first] = comparison.announced.try_emplace(id, verdict);
    if (!first && std::exchange(announced->second, verdict) == verdict) continue;
    if (id != options_.id) {
      peers_[id].integrity = verdict;
      peers_[id].compared_nonce = reported.nonce;
      change_signal_.notify_all();
    }
    std::string message;
    store::put_number(message, index);
    store::put_number(message, core_.term());
    store::put_fixed64(message, reported.nonce);
    store::put_number(message, static_cast<std::uint64_t>(verdict));
    send_to_member(FrameType::verdict, id, message);
  }
  if (integrity_ == Integrity::verified) {
    if (!report.digest && !transfers_.to(from)) start_snapshot(from, 0);
  } else if (!integrity_problem_.empty() && successor != 0 && core_.transferee() == 0) {
    log::warn("raft", "transferring leadership because this server's data is in doubt");
    skiff_update update;
    if (core_.transfer(successor, update) == 0) process_update(update);
  }
}

Task<Result<void>> RaftLogImpl::wait_until_verified(Id id) {
  while (peers_[id].integrity != Integrity::verified) {
    if (!leading()) co_return write_rejection();
    co_await change_signal_.wait();
  }
  co_return Result<void>();
}

std::string RaftLogImpl::integrity_problem_of(const Peer& peer) const {
  return leading() ? describe_peer(peer.integrity) : "";
}

}  // namespace skiff::raft
