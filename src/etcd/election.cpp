// Leader election on etcd. The first server to create the leader key, attached to its lease, is the
// leader. etcd deletes the key when the lease expires, and a leader that cannot renew steps down
// before then. Each candidate also announces itself with a leased key.
#include <algorithm>

#include "codec.hpp"
#include "gateway.hpp"
#include "skiff/base/contain.hpp"
#include "skiff/base/log.hpp"

namespace skiff::etcd {
namespace {

constexpr Duration kMaxElectionBackoff = 1s;  // bounds the recovery delay after an etcd outage

// Refusals that no waiting mends.
bool is_final(const Error& error) {
  return error.code == Code::unauthorized || error.code == Code::forbidden;
}

class EtcdElection final : public Election {
 public:
  EtcdElection(Env env, EtcdOptions options, std::string candidate, std::string about)
      : env_(env),
        options_(std::move(options)),
        candidate_(std::move(candidate)),
        about_(std::move(about)),
        keys_(options_.prefix),
        gateway_(env, options_),
        changed_(env.executor),
        tasks_(env.executor) {}

  Task<Result<void>> campaign() override;
  bool is_leader() const override { return lease_ != 0 && env_.clock->now() < until_; }
  Revision term() const override { return term_; }
  Task<void> lost() override;
  std::string leader() const override { return leader_; }
  Task<Result<std::vector<Candidate>>> candidates() override;
  Task<void> close() override;

 private:
  Task<Result<bool>> run_campaign();
  Task<Result<Duration>> take_lease();
  Task<Result<void>> wait_for_end(Revision after);
  Task<Result<Duration>> renew(std::int64_t lease);
  Task<void> renew_while_leader();
  Task<void> keep();
  Task<void> revoke(std::int64_t lease);

  Env env_;
  const EtcdOptions options_;
  const std::string candidate_;
  const std::string about_;
  const Keys keys_;
  Gateway gateway_;
  std::string leader_;
  Revision seen_ = 0;  // when the key was found taken
  Revision term_ = 0;
  std::int64_t lease_ = 0;  // while it holds the key
  std::int64_t spare_ = 0;  // granted, but the key was taken
  TimePoint until_{};       // when the lease may have run out
  Signal changed_;
  TaskGroup tasks_;
};

Task<Result<void>> EtcdElection::campaign() {
  Backoff backoff(options_.backoff, kMaxElectionBackoff);
  std::string reported;
  for (;;) {
    if (is_leader()) co_return Result<void>();
    co_await tasks_.join();  // tasks of the previous term
    // Joining disables cancellation, but a campaign must remain cancellable.
    co_await asio::this_coro::reset_cancellation_state(asio::enable_terminal_cancellation());
    auto won = co_await run_campaign();
    if (won && *won) {
      log::info("etcd", "elected leader", {{"name", candidate_}});
      tasks_.spawn("etcd lease", keep());
      co_return Result<void>();
    }
    Result<void> waited;
    if (won) waited = co_await wait_for_end(seen_ + 1);
    std::optional<Error> problem;
    if (!won) problem = won.error();
    if (!waited) problem = waited.error();
    if (!problem) {
      backoff.reset();
      continue;
    }
    if (is_final(*problem)) co_return *problem;
    if (reported != problem->message) {
      reported = problem->message;
      log::warn("etcd", "leader election failed; retrying", {{"error", *problem}});
    }
    gateway_.move_on();
    co_await env_.clock->sleep_for(backoff.next());
  }
}

// A new spare lease, for how long, with this server's own key under it.
Task<Result<Duration>> EtcdElection::take_lease() {
  const auto seconds = std::chrono::ceil<std::chrono::seconds>(options_.lease).count();
  std::string body = "{\"TTL\":\"" + std::to_string(seconds) + "\"}";
  auto response = co_await gateway_.call("/v3/lease/grant", std::move(body));
  if (!response) co_return response.error();
  const auto id = read_int(*response, "ID");
  const auto given = read_int(*response, "TTL");
  if (!id || !given || *id == 0 || *given <= 0 || *given > 1'000'000) {
    co_return Error{Code::invalid, "etcd's response is malformed: no lease"};
  }
  body = put_body(keys_.servers + candidate_, about_, *id);
  response = co_await gateway_.call("/v3/kv/put", std::move(body));
  if (!response) co_return response.error();
  spare_ = *id;
  co_return Duration(std::chrono::seconds(*given));
}

// One attempt: a lease, and the key with it if it is free.
Task<Result<bool>> EtcdElection::run_campaign() {
  const TimePoint begun = env_.clock->now();
  Duration ttl{};
  if (spare_ != 0) {
    const auto renewed = co_await renew(spare_);
    if (renewed) ttl = *renewed;
    if (ttl <= Duration::zero()) spare_ = 0;
  }
  if (spare_ == 0) {
    const auto taken = co_await take_lease();
    if (!taken) co_return taken.error();
    ttl = *taken;
  }
  TxnRequest txn(keys_.leader, 0);
  txn.put(keys_.leader, candidate_, spare_).otherwise({keys_.leader});
  const auto response = co_await gateway_.call("/v3/kv/txn", std::move(txn).body());
  if (!response) co_return response.error();
  const auto read = read_txn(*response);
  if (!read) co_return read.error();
  seen_ = read->revision;
  bool won = read->succeeded;
  if (!won && !read->ranges.empty() && !read->ranges[0].kvs.empty()) {
    leader_ = read->ranges[0].kvs[0].value.substr(0, 253);
  }
  if (won) {
    leader_ = candidate_;
    term_ = read->revision;
    lease_ = std::exchange(spare_, 0);
    until_ = begun + ttl;
    won = is_leader();
  }
  co_return won;
}

// Returns when the leader's key is deleted, and periodically, so that the candidate renews its
// standby lease.
Task<Result<void>> EtcdElection::wait_for_end(Revision after) {
  const std::string body = watch_body(keys_.leader, keys_.leader + '\0', after);
  auto lines = co_await gateway_.open("/v3/watch", body);
  if (!lines) co_return lines.error();
  const TimePoint recheck_at = env_.clock->now() + options_.lease / 2;
  while (env_.clock->now() < recheck_at) {
    const auto line = co_await (*lines)->next(recheck_at - env_.clock->now());
    if (!line && line.error().code == Code::timeout) break;
    if (!line) co_return line.error();
    const auto response = read_watch(*line);
    if (!response) co_return response.error();
    if (response->canceled) break;
    for (const WatchEvent& event : response->events) {
      if (event.erase) co_return Result<void>();
    }
  }
  co_return Result<void>();
}

// Returns the lease's TTL, measured from before the request; zero if it has expired.
Task<Result<Duration>> EtcdElection::renew(std::int64_t lease) {
  const std::string body = "{\"ID\":\"" + std::to_string(lease) + "\"}";
  const auto response = co_await gateway_.call("/v3/lease/keepalive", body);
  if (!response) co_return response.error();
  const auto ttl = read_int((*response)["result"], "TTL");
  if (!ttl || *ttl > 1'000'000)
    co_return Error{Code::invalid, "etcd's response is malformed: no TTL"};
  co_return Duration(std::chrono::seconds(std::max<std::int64_t>(*ttl, 0)));
}

Task<void> EtcdElection::renew_while_leader() {
  while (is_leader()) {
    const Duration left = until_ - env_.clock->now();
    co_await env_.clock->sleep_for(std::min(left, options_.lease / 3));
    const TimePoint begun = env_.clock->now();
    if (begun >= until_) break;
    Task<Result<Duration>> pending_call = renew(lease_);
    const auto ttl = co_await with_timeout(*env_.clock, until_ - begun, std::string("etcd's lease"),
                                           std::move(pending_call));
    if (ttl && *ttl <= Duration::zero()) break;
    if (ttl) until_ = std::max(until_, begun + *ttl);
    if (!ttl) log::warn("etcd", "failed to renew the leader lease", {{"error", ttl.error()}});
  }
}

Task<void> EtcdElection::keep() {
  Task<void> renewing = contain(env_, "leader-election", "lease", renew_while_leader());
  co_await std::move(renewing);
  lease_ = 0;
  log::warn("etcd", "leadership lost", {{"name", candidate_}});
  changed_.notify_all();
}

Task<Result<std::vector<Candidate>>> EtcdElection::candidates() {
  RangeRequest request{keys_.leader};
  const auto leader = co_await gateway_.probe(request);
  if (!leader) co_return leader.error();
  const std::string is_leader = leader->kvs.empty() ? "" : leader->kvs[0].value;
  request.key = keys_.servers;
  request.end = store::Range::prefix(keys_.servers).end;
  const auto all = co_await gateway_.probe(request);
  if (!all) co_return all.error();
  std::vector<Candidate> out;
  for (const KeyValue& kv : all->kvs) {
    if (!kv.key.starts_with(keys_.servers)) continue;
    Candidate one{kv.key.substr(keys_.servers.size()), kv.value, false};
    one.is_leader = one.name == is_leader;
    out.push_back(std::move(one));
  }
  co_return out;
}

Task<void> EtcdElection::lost() {
  while (lease_ != 0) co_await changed_.wait();
}

Task<void> EtcdElection::revoke(std::int64_t lease) {
  const std::string body = "{\"ID\":\"" + std::to_string(lease) + "\"}";
  const auto response = co_await gateway_.call("/v3/lease/revoke", body);
  if (!response && response.error().code != Code::not_found) {
    log::info("etcd", "failed to revoke the leader lease; it will expire",
              {{"error", response.error()}});
  }
}

Task<void> EtcdElection::close() {
  tasks_.cancel();
  co_await tasks_.join();
  const std::int64_t held = std::exchange(lease_, 0);
  const std::int64_t spare = std::exchange(spare_, 0);
  changed_.notify_all();
  if (held != 0) co_await revoke(held);
  if (spare != 0) co_await revoke(spare);
}

}  // namespace

Result<std::unique_ptr<Election>> open_election(Env env, EtcdOptions options, std::string candidate,
                                                std::string about) {
  SKIFF_CHECK(check_options(options));
  if (candidate.empty() || candidate.size() > 253) {
    return Error{Code::bad_request, "etcd: a candidate name must have 1 to 253 characters"};
  }
  return std::unique_ptr<Election>(std::make_unique<EtcdElection>(
      env, std::move(options), std::move(candidate), std::move(about)));
}

}  // namespace skiff::etcd
