// Forwards writes to the Raft leader and serves linearizable reads.
#include "raft_log.hpp"

namespace skiff::raft {

using store::LeaderRole;
using store::Op;
using store::Revision;

namespace {

constexpr std::size_t kForwardBytes = 4U << 20U;

Error unknown_outcome(std::string_view reason) {
  return unavailable(std::string(reason) + "; it is not known whether the request was applied");
}

}  // namespace

// --- Outgoing requests.

// The error message states if the request was never sent.
Task<Result<OpResults>> RaftLogImpl::request_leader(FrameType type, std::string payload) {
  const auto to = find(core_.leader());
  if (leader_role() != LeaderRole::follower || !to) co_return write_rejection();
  if (requests_.size() >= options_.max_requests) {
    co_return Error{Code::too_many_requests,
                    "request not sent: the queue to the Raft leader is full"};
  }
  Requests::PendingRequest request = requests_.open();
  std::string body;
  store::put_fixed64(body, request.number());
  body += payload;
  send_frame_to(type, *to, body);
  const auto outcome = co_await with_timeout(*env_.clock, options_.request_timeout,
                                             "request to the leader", request.responded());
  if (outcome) co_return request.take_results();
  if (outcome.error().code == Code::timeout)
    co_return unknown_outcome("the leader does not respond");
  co_return outcome.error();
}

Task<Result<OpResults>> RaftLogImpl::forward_batch(std::vector<Op> ops) {
  std::string payload;
  put_ops(payload, ops);
  auto response = co_await request_leader(FrameType::forward, std::move(payload));
  if (response && response->size() != ops.size())
    co_return unknown_outcome("the leader's response is corrupt");
  co_return response;
}

Task<OpResults> RaftLogImpl::forward(std::vector<Op> ops) {
  OpResults out;
  if (leader_role() == LeaderRole::leader && listener_ != nullptr)
    co_return co_await listener_->commit_forwarded(std::move(ops));
  for (std::size_t at = 0; at < ops.size();) {
    std::vector<Op> batch;
    std::size_t bytes = 0;
    while (at < ops.size() && (batch.empty() || bytes < kForwardBytes)) {
      bytes += ops[at].value.size() + ops[at].key.size() + 128;
      for (const Op& put : ops[at].puts) bytes += put.value.size();
      batch.push_back(std::move(ops[at++]));
    }
    const std::size_t count = batch.size();
    auto response = co_await forward_batch(std::move(batch));
    if (!response) {
      out.insert(out.end(), count, response.error());
      continue;
    }
    for (auto& result : *response) out.push_back(std::move(result));
  }
  co_return out;
}

void RaftLogImpl::receive_response(std::string_view payload) {
  store::WireReader in(payload);
  const std::uint64_t number = in.fixed(8);
  OpResults results;
  if (get_results(in, results) && in.done()) {
    requests_.respond(number, std::move(results));
  } else {
    requests_.respond(number, unknown_outcome("the leader's response is corrupt"));
  }
}

// --- Incoming requests.

void RaftLogImpl::respond(FrameType type, Id to, std::uint64_t request, const OpResults& results) {
  std::string body;
  store::put_fixed64(body, request);
  put_results(body, results);
  send_frame(type, to, body);
}

Task<bool> RaftLogImpl::wait_until_writable() {
  while (is_catching_up()) co_await change_signal_.wait();
  co_return leader_role() == LeaderRole::leader;
}

void RaftLogImpl::receive_request(FrameHeader header, std::string_view payload) {
  store::WireReader in(payload);
  const std::uint64_t number = in.fixed(8);
  if (!in.ok() || !seen_.insert(header.from, number)) return;
  const bool busy = requests_in_progress_ >= options_.max_requests;
  const bool not_leader = leader_role() != LeaderRole::leader && !is_catching_up();
  const Error reason =
      busy ? Error{Code::too_many_requests, "the leader is busy; the request was not applied"}
           : write_rejection();
  if (header.type == FrameType::forward) {
    auto ops = get_ops(in);
    if (!ops) {
      throttled_log_(header.address, "invalid message from Raft peer", ops.error());
    } else if (busy || not_leader) {
      respond(FrameType::results, header.from, number, OpResults(ops->size(), reason));
    } else {
      tasks_.spawn("raft forwarded", handle_forward(header, number, std::move(*ops)));
    }
    return;
  }
  if (header.type == FrameType::read) {
    if (busy || not_leader) {
      respond(FrameType::revision, header.from, number, OpResults(1, reason));
    } else {
      tasks_.spawn("raft read", handle_read(header, number));
    }
    return;
  }
  Server server;
  const std::uint64_t change_type = in.number();
  server.id = in.number();
  server.address = in.bytes();
  if (!in.done() || change_type < 1 || change_type > 3) return;
  if (busy || not_leader) {
    respond(FrameType::changed, header.from, number, OpResults(1, reason));
  } else {
    tasks_.spawn("raft change",
                 handle_change(header, number, static_cast<ChangeType>(change_type), server));
  }
}

Task<void> RaftLogImpl::handle_forward(FrameHeader header, std::uint64_t request,
                                       std::vector<Op> ops) {
  ++requests_in_progress_;
  OpResults results;
  const std::size_t count = ops.size();
  if (listener_ != nullptr && co_await wait_until_writable()) {
    results = co_await listener_->commit_forwarded(std::move(ops));
  } else {
    results.assign(count, write_rejection());
  }
  --requests_in_progress_;
  respond(FrameType::results, header.from, request, results);
}

Task<void> RaftLogImpl::handle_read(FrameHeader header, std::uint64_t request) {
  ++requests_in_progress_;
  OpResults results;
  (void)co_await wait_until_writable();
  results.push_back(co_await confirm_leadership());
  --requests_in_progress_;
  respond(FrameType::revision, header.from, request, results);
}

// --- Read index (dissertation, 6.4). The leader records its commit index and confirms with a
// majority of voters that there is no later term. That index then covers every write acknowledged
// or visible before the request. The response waits until it is applied.

Task<Result<Revision>> RaftLogImpl::barrier() {
  if (leader_role() == LeaderRole::leader) co_return co_await confirm_leadership();
  const auto response = co_await request_leader(FrameType::read, {});
  if (leader_role() == LeaderRole::none) {
    const std::string failure = doubt() ? status().failure : local_failure();
    co_return unavailable(failure.empty() ? "a majority of the servers cannot be reached"
                                          : failure);
  }
  if (!response) co_return Error{Code::unavailable, response.error().message};
  if (response->size() != 1) co_return Error{Code::unavailable, "the leader's response is corrupt"};
  co_return response->front();
}

Task<Result<Revision>> RaftLogImpl::confirm_leadership() {
  if (leader_role() != LeaderRole::leader) co_return write_rejection();
  // Other servers may already expose committed entries. Here, a multi-entry append becomes visible
  // atomically.
  const Index committed = core_.committed();
  WaiterPtr majority;
  if (core_.voters() > 1) {
    if (rounds_.waiting() >= options_.max_requests) {
      co_return Error{Code::too_many_requests, "too many reads are waiting for quorum"};
    }
    majority = rounds_.wait_for_next();
    if (!rounds_.open()) next_round();
  } else if (applied_ >= committed) {
    co_return applied_revision_;
  }
  auto wait = [](RaftLogImpl* log, WaiterPtr w, Index until) -> Task<Result<void>> {
    if (w) {
      SKIFF_CO_CHECK(co_await wait_for(w));
    }
    while (log->applied_ < until) co_await log->change_signal_.wait();
    co_return Result<void>();
  };
  const auto outcome = co_await with_timeout(*env_.clock, options_.request_timeout,
                                             "waiting for quorum", wait(this, majority, committed));
  if (outcome) co_return applied_revision_;
  co_return Error{Code::unavailable, "a majority of the servers does not respond"};
}

void RaftLogImpl::next_round() {
  if (!leading()) return;
  const Servers all = core_.servers();
  std::set<Id> confirmed_by;
  for (const Server& server : all) {
    if (server.id == options_.id && server.role == Role::voter) confirmed_by.insert(server.id);
  }
  if (!rounds_.begin(env_.clock->now(), std::move(confirmed_by))) return;
  std::string body;
  store::put_number(body, core_.term());
  store::put_number(body, rounds_.number());
  for (const Server& server : all) {
    if (server.id == options_.id || server.role != Role::voter) continue;
    send_frame_to(FrameType::confirm, server, body);
  }
}

void RaftLogImpl::receive_confirm(const FrameHeader& header, std::string_view payload) {
  store::WireReader in(payload);
  const Term term = in.number();
  const std::uint64_t round = in.number();
  if (!in.done() || term != core_.term()) return;
  std::string body;
  store::put_number(body, term);
  store::put_number(body, round);
  send_frame(FrameType::confirmed, header.from, body);
}

void RaftLogImpl::receive_confirmed(const FrameHeader& header, std::string_view payload) {
  store::WireReader in(payload);
  const Term term = in.number();
  const std::uint64_t round = in.number();
  if (!in.done() || !leading() || term != core_.term()) return;
  const auto server = core_.find(header.from);
  if (!server || server->role != Role::voter) return;
  if (rounds_.confirm(round, header.from, core_.voters())) next_round();
}

}  // namespace skiff::raft
