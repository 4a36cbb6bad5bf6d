// Raft membership changes, leadership transfer and status.
#include "raft_log.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::raft {

using store::LeaderRole;

namespace {

constexpr Duration kMinTransferTimeout = std::chrono::seconds(2);
constexpr Duration kMaxTransferTimeout = std::chrono::seconds(5);  // it delays a shutdown

Server* find_in(Servers& servers, Id id) {
  const auto it = std::ranges::find_if(servers, [&](const Server& s) { return s.id == id; });
  return it == servers.end() ? nullptr : &*it;
}

std::string server_name(Id id) { return fmt::format("server {}", id); }

}  // namespace

void RaftLogImpl::members_changed() {
  const Servers servers = core_.servers();
  options_.network->set_peers(servers);
  for (const auto& [id, out] : transfers_.outgoing()) {
    if (!core_.find(id)) out->stop();
  }
  change_signal_.notify_all();
  status_signal_.notify_all();
}

// --- Changes. One at a time, and each is committed before the next begins.

Task<Result<void>> RaftLogImpl::add(Server server) {
  return change(ChangeType::add, std::move(server));
}

Task<Result<void>> RaftLogImpl::promote(Id id) {
  Server server;
  server.id = id;
  return change(ChangeType::promote, std::move(server));
}

Task<Result<void>> RaftLogImpl::remove(Id id) {
  Server server;
  server.id = id;
  return change(ChangeType::remove, std::move(server));
}

Task<Result<void>> RaftLogImpl::change(ChangeType change_type, Server server) {
  if (leader_role() == LeaderRole::leader && change_type == ChangeType::remove &&
      server.id == options_.id && core_.voters() > 1) {
    SKIFF_CO_CHECK(co_await probe_majority_without(server.id));
    // Let the next leader perform the change.
    SKIFF_CO_CHECK(co_await transfer_and_wait(0));
  }
  if (leader_role() == LeaderRole::leader)
    co_return co_await change_as_leader(change_type, std::move(server));
  std::string payload;
  store::put_number(payload, static_cast<std::uint64_t>(change_type));
  store::put_number(payload, server.id);
  store::put_bytes(payload, server.address);
  const auto response = co_await request_leader(FrameType::change, std::move(payload));
  if (removed_ && change_type == ChangeType::remove && server.id == options_.id)
    co_return Result<void>();
  if (!response) co_return response.error();
  if (response->size() != 1) co_return Error{Code::unavailable, "the leader's response is corrupt"};
  if (!response->front()) co_return response->front().error();
  co_return Result<void>();
}

Task<void> RaftLogImpl::handle_change(FrameHeader header, std::uint64_t request,
                                      ChangeType change_type, Server server) {
  ++requests_in_progress_;
  Result<void> outcome = write_rejection();
  if (co_await wait_until_writable()) {
    if (change_type == ChangeType::remove && server.id == options_.id) {
      outcome = co_await change(change_type, server);
    } else {
      outcome = co_await change_as_leader(change_type, server);
    }
  }
  --requests_in_progress_;
  OpResults results;
  if (outcome) {
    results.emplace_back(store::Revision{0});
  } else {
    results.emplace_back(outcome.error());
  }
  respond(FrameType::changed, header.from, request, results);
}

Task<Result<void>> RaftLogImpl::change_as_leader(ChangeType change_type, Server server) {
  if (changing_) co_return Error{Code::conflict, "another membership change is in progress"};
  changing_ = true;
  const ScopeExit end_change([this] { changing_ = false; });
  if (core_.change_pending()) {
    co_return Error{Code::conflict, "another membership change is in progress"};
  }
  switch (change_type) {
    case ChangeType::add:
      co_return co_await add_as_leader(std::move(server));
    case ChangeType::promote:
      co_return co_await promote_as_leader(server.id);
    case ChangeType::update_address:
      co_return co_await submit_servers(with_current_addresses());
    default:
      co_return co_await remove_as_leader(server.id);
  }
}

Task<Result<void>> RaftLogImpl::add_as_leader(Server server) {
  if (server.id == 0 || !is_address(server.address)) {
    co_return Error{Code::invalid, "'" + server.address + "' is not a valid server address"};
  }
  Servers all = core_.servers();
  for (const Server& s : all) {
    if (s.id == server.id && s.address == server.address) co_return Result<void>();
    if (s.id == server.id || s.address == server.address) {
      co_return Error{Code::already_exists, server_name(s.id) + " at " + s.address +
                                                " is already a member; remove it first"};
    }
  }
  if (all.size() >= 16) co_return Error{Code::invalid, "a cluster has at most 16 servers"};
  server.role = Role::standby;
  peers_[server.id].integrity = Integrity::unverified;
  log::info("raft", "server is joining", {{"server", server.id}, {"address", server.address}});
  all.push_back(std::move(server));
  co_return co_await submit_servers(std::move(all));
}

Task<Result<void>> RaftLogImpl::promote_as_leader(Id id) {
  Servers all = core_.servers();
  const Server* found = find_in(all, id);
  if (found == nullptr) co_return Error{Code::not_found, server_name(id) + " is not a member"};
  if (found->role == Role::voter) co_return Result<void>();
  SKIFF_CO_CHECK(co_await catch_up(id));
  SKIFF_CO_CHECK(co_await with_timeout(*env_.clock, options_.request_timeout,
                                       "verifying " + server_name(id), wait_until_verified(id)));
  all = core_.servers();
  Server* server = find_in(all, id);
  if (server == nullptr) co_return Error{Code::not_found, server_name(id) + " is not a member"};
  server->role = Role::voter;
  SKIFF_CO_CHECK(co_await probe_majority(all));
  co_return co_await submit_servers(std::move(all));
}

// Waits until the server has nearly caught up with the leader (dissertation, 4.2.1).
Task<Result<void>> RaftLogImpl::catch_up(Id id) {
  if (core_.match_index(id) == core_.last()) co_return Result<void>();
  skiff_update update;
  if (core_.catch_up(id, update) != 0) {
    co_return Error{Code::conflict, "another membership change is in progress"};
  }
  process_update(update);
  after_event();
  auto wait = [](RaftLogImpl* log, Id server) -> Task<Result<void>> {
    for (;;) {
      const int state = log->core_.catch_up_state(server);
      if (state == 3) co_return Result<void>();
      if (state != 1) {
        co_return unavailable(server_name(server) + " has not caught up with the leader");
      }
      co_await log->change_signal_.wait();
    }
  };
  co_return co_await with_timeout(*env_.clock, 6 * options_.request_timeout,
                                  server_name(id) + " catching up", wait(this, id));
}

Task<Result<void>> RaftLogImpl::remove_as_leader(Id id) {
  Servers all = core_.servers();
  const Server* server = find_in(all, id);
  if (server == nullptr) co_return Result<void>();
  if (server->role == Role::voter && core_.voters() == 1) {
    co_return invalid("the last voter cannot be removed: promote another server first");
  }
  if (id == options_.id) co_return Error{Code::conflict, "the leader cannot remove itself"};
  if (server->role == Role::voter) SKIFF_CO_CHECK(co_await probe_majority_without(id));
  log::info("raft", "removing server", {{"server", id}, {"address", server->address}});
  // Raft does not notify the removed server.
  const Server removed = *server;
  std::erase_if(all, [&](const Server& s) { return s.id == id; });
  const auto outcome = co_await submit_servers(std::move(all));
  if (outcome) {
    std::string notice;
    store::put_number(notice, core_.term());
    send_frame_to(FrameType::not_a_member, removed, notice);
  }
  co_return outcome;
}

Task<Result<void>> RaftLogImpl::probe_majority_without(Id id) {
  Servers remaining = core_.servers();
  std::erase_if(remaining, [&](const Server& s) { return s.id == id; });
  return probe_majority(std::move(remaining));
}

// Appends a barrier entry and waits until a majority of `voters` has stored it. A configuration
// takes effect before it is committed, so one without a working majority cannot be reverted. Recent
// contact would not prove enough: a server may have just failed, or be unable to write.
Task<Result<void>> RaftLogImpl::probe_majority(Servers voters) {
  std::erase_if(voters, [](const Server& s) { return s.role != Role::voter; });
  const Term term = core_.term();
  SKIFF_CO_TRY(const Index index, submit_barrier());
  after_event();
  std::vector<std::string> missing;
  auto wait = [&]() -> Task<Result<void>> {
    while (leading() && core_.term() == term) {
      missing.clear();
      for (const Server& s : voters) {
        const Index stored = s.id == options_.id ? core_.stored() : core_.match_index(s.id);
        if (stored < index) missing.push_back(s.address);
      }
      if (2 * missing.size() < voters.size()) co_return Result<void>();
      co_await change_signal_.wait();
    }
    co_return write_rejection();
  };
  // The server that forwarded the change must get this answer before its own timeout.
  const Result<void> outcome =
      co_await with_timeout(*env_.clock, options_.request_timeout / 2, "membership change", wait());
  if (outcome || outcome.error().code != Code::timeout) co_return outcome;
  co_return invalid("the cluster would lose its quorum, because " + join(missing, " and ") +
                    " cannot store writes; nothing was changed; first repair or remove the "
                    "servers that have failed");
}

Task<Result<void>> RaftLogImpl::submit_servers(Servers all) {
  Entry entry;
  entry.term = core_.term();
  entry.kind = Entry::Kind::servers;
  entry.data = std::make_shared<const std::string>(encode_servers(all));
  skiff_update update;
  const int rv = core_.submit(entry, update);
  if (rv == SKIFF_CONFLICT) {
    co_return Error{Code::conflict, "another membership change is in progress"};
  }
  if (rv != 0) co_return write_rejection();
  const Index index = update.first;
  process_update(update, {&entry, 1}, index);
  // Peers must be reachable before the change is committed.
  members_changed();
  after_event();
  auto wait = [](RaftLogImpl* log, Index until, Term term) -> Task<Result<void>> {
    while (log->applied_ < until) {
      if (!log->leading() || log->core_.term() != term) {
        co_return unavailable(
            "the leader changed; it is not known whether the membership change was applied");
      }
      co_await log->change_signal_.wait();
    }
    co_return Result<void>();
  };
  const auto outcome = co_await with_timeout(*env_.clock, options_.request_timeout,
                                             "membership change", wait(this, index, entry.term));
  if (!outcome && outcome.error().code == Code::timeout) {
    co_return unavailable("no quorum; it is not known whether the membership change was applied");
  }
  co_return outcome;
}

// --- Leadership.

Task<Result<void>> RaftLogImpl::transfer_leadership(Id to) {
  if (!started_ || !leading()) {
    co_return Error{Code::conflict,
                    "this server is not the leader; send the request to the leader"};
  }
  co_return co_await transfer_and_wait(to);
}

Task<Result<void>> RaftLogImpl::transfer_and_wait(Id to) {
  skiff_update update;
  const Term term = core_.term();
  const int rv = core_.transfer(to, update);
  if (rv == SKIFF_NOT_LEADER)
    co_return Error{Code::conflict, "a leadership transfer is in progress"};
  if (rv != 0) co_return Error{Code::invalid, "no matching voter to transfer leadership to"};
  process_update(update);
  after_event();
  auto wait = [](RaftLogImpl* log, Term before) -> Task<Result<void>> {
    for (;;) {
      const Core& core = log->core_;
      if (!core.leading() && core.leader() != 0 && core.term() > before) {
        co_return Result<void>();
      }
      if (core.leading() && core.transferee() == 0) {
        co_return Error{Code::unavailable, "the target server did not become the leader"};
      }
      if (log->closed_) co_return Error{Code::unavailable, "the server is stopping"};
      co_await log->change_signal_.wait();
    }
  };
  // The transfer target may have stopped and broken the quorum, so that no leader is ever elected.
  auto waiting = wait(this, term);
  const Duration limit = std::clamp(latency_.election_timeout(options_.election_timeout),
                                    kMinTransferTimeout, kMaxTransferTimeout);
  co_return co_await with_timeout(*env_.clock, limit, "leadership transfer", std::move(waiting));
}

// --- Status.

std::string RaftLogImpl::local_failure() const {
  if (!apply_error_.empty()) return apply_error_;
  if (!disk_.failure().empty()) return disk_.failure();
  if (latency_.stalled()) return "the disk does not complete writes of the Raft log";
  return inner_.failure().empty() ? integrity_problem_ : inner_.failure();
}

PeerStatus RaftLogImpl::peer_status(const Server& server) const {
  PeerStatus out;
  out.server = server;
  out.self = server.id == options_.id;
  out.leader = server.id == core_.leader();
  if (out.self) {
    out.matched = core_.stored();
    out.failure = local_failure();
    out.healthy = out.failure.empty() && !removed_;
    return out;
  }
  const Peer* peer = peers_.find(server.id);
  if (peer != nullptr && peer->last_contact)
    out.last_contact = env_.clock->now() - *peer->last_contact;
  if (leading()) {
    out.matched = core_.match_index(server.id);
    const Index last = core_.last();
    out.lag = last > out.matched ? last - out.matched : 0;
    out.receiving_snapshot = transfers_.to(server.id) != nullptr;
  }
  const Duration timeout = 2 * (options_.election_timeout + latency_.of(server.id));
  if (peer != nullptr && !peer->failure.empty()) {
    out.failure = peer->failure;
  } else if ((leading() || out.leader) && (!out.last_contact || *out.last_contact > timeout)) {
    out.failure = out.last_contact ? "not responding" : "no response yet";
  } else if (peer != nullptr && peer->integrity == Integrity::damaged) {
    out.failure = integrity_problem_of(*peer);
  } else if (out.receiving_snapshot) {
    out.failure = "receiving a snapshot";
  } else if (peer != nullptr) {
    out.failure = integrity_problem_of(*peer);
  }
  out.healthy = out.failure.empty();
  return out;
}

RaftStatus RaftLogImpl::status() const {
  RaftStatus out;
  out.id = options_.id;
  out.cluster = disk_.state().cluster;
  if (!core_.started() || closed_) {
    out.state = "stopped";
    return out;
  }
  const int state = core_.state();
  out.state = state == SKIFF_LEADER      ? "leader"
              : state == SKIFF_CANDIDATE ? "candidate"
                                         : "follower";
  if (removed_) {
    out.state = "removed";
  } else if (core_.size() == 0) {
    out.state = "joining";
  }
  out.term = core_.term();
  out.leader = core_.leader();
  out.first = entries_.first();
  out.last = core_.last();
  out.committed = core_.committed();
  out.applied = applied_;
  out.snapshot = core_.snapshot_index();
  out.revision = applied_revision_;
  out.entry_bytes = entries_.bytes();
  const bool serves = leader_role() != LeaderRole::none;
  out.quorum = serves || (!removed_ && !closing_ && has_leader_contact());
  out.integrity = integrity_;
  out.overruled = overruled_;
  if (env_.clock->now() < foreign_until_) out.foreign_server = foreign_server_;
  out.failure = local_failure();
  if (out.failure.empty() && removed_) out.failure = "this server was removed from the cluster";
  out.lost_entries = doubt() && doubt()->stored > position_of(core_.stored());
  if (doubt() && !serves && !removed_ && !has_leader_contact() && disk_.failure().empty())
    out.failure = doubt_problem();
  if (out.failure.empty() && !serves && out.state != "joining") {
    const bool comparing = integrity_ == Integrity::unverified && out.leader != 0;
    out.failure = comparing ? "waiting for a majority of the servers to verify this server's data"
                            : "a majority of the servers cannot be reached";
  }
  if (const std::string advice = move_advice(); !advice.empty() && !out.failure.empty())
    out.failure += "; " + advice;
  for (const Server& server : core_.servers()) out.servers.push_back(peer_status(server));
  return out;
}

}  // namespace skiff::raft
