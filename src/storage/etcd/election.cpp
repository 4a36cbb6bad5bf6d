// Leader election on etcd. The first server to create the leader key, attached to its lease, is the
// leader. etcd deletes the key when the lease expires, and a leader that cannot renew steps down
// before then. Each candidate also announces itself with a leased key.
#include <algorithm>
#include <array>

#include "codec.hpp"
#include "gateway.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::etcd {
namespace {

constexpr Duration kMaxElectionBackoff = 1s;  // bounds the recovery delay after an etcd outage

// Errors that a retry cannot fix.
bool is_permanent(const Error& error) {
  return error.code == Code::unauthorized || error.code == Code::forbidden;
}

class EtcdElection final : public Election {
 public:
  EtcdElection(Env env, EtcdOptions options, std::string candidate, std::string metadata)
      : env_(env),
        options_(std::move(options)),
        candidate_(std::move(candidate)),
        metadata_(std::move(metadata)),
        keys_(options_.prefix),
        gateway_(env, options_),
        changed_(env.executor),
        tasks_(env.executor) {}

  Task<Result<void>> campaign() override;
  bool is_leader() const override { return lease_ != 0 && env_.clock->now() < lease_expiry_; }
  Revision term() const override { return term_; }
  Task<void> lost() override;
  std::string leader() const override { return leader_; }
  Task<Result<std::vector<Candidate>>> candidates() override;
  Task<void> close() override;

 private:
  Task<Result<bool>> try_acquire();
  Task<Result<Duration>> grant_lease();
  Task<Result<void>> wait_for_vacancy(Revision start);
  Task<Result<Duration>> renew(std::int64_t lease);
  Task<void> renew_while_leader();
  Task<void> hold_leadership();
  Task<Result<void>> revoke(std::int64_t lease);

  Env env_;
  const EtcdOptions options_;
  const std::string candidate_;
  const std::string metadata_;
  const Keys keys_;
  Gateway gateway_;
  std::string leader_;
  Revision observed_revision_ = 0;  // when the key was found taken
  Revision term_ = 0;
  std::int64_t lease_ = 0;            // while it holds the key
  std::int64_t candidate_lease_ = 0;  // granted, but the key was taken
  std::int64_t abandoned_lease_ = 0;  // may hold the key, although this server does not lead
  TimePoint lease_expiry_{};          // when the lease may have run out
  Signal changed_;
  TaskGroup tasks_;
};

Task<Result<void>> EtcdElection::campaign() {
  Backoff backoff(options_.backoff, kMaxElectionBackoff);
  std::string reported;
  for (;;) {
    if (is_leader()) co_return Result<void>();
    co_await tasks_.join();  // tasks of the previous term
    auto won = co_await try_acquire();
    if (won && *won) {
      log::info("etcd", "elected leader", {{"name", candidate_}});
      tasks_.spawn("etcd lease", hold_leadership());
      co_return Result<void>();
    }
    Result<void> waited = won.error();
    if (won) waited = co_await wait_for_vacancy(observed_revision_ + 1);
    if (waited) {
      backoff.reset();
      continue;
    }
    const Error& error = waited.error();
    if (is_permanent(error)) co_return error;
    if (reported != error.message) {
      reported = error.message;
      log::warn("etcd", "leader election failed; retrying", {{"error", error}});
    }
    gateway_.next_endpoint();
    co_await env_.clock->sleep_for(backoff.next());
  }
}

// Grants the candidate's lease, attaches its key to it, and returns the TTL.
Task<Result<Duration>> EtcdElection::grant_lease() {
  const auto seconds = std::chrono::ceil<std::chrono::seconds>(options_.lease).count();
  std::string body = fmt::format("{{\"TTL\":\"{}\"}}", seconds);
  SKIFF_CO_TRY(const auto response, co_await gateway_.call("/v3/lease/grant", std::move(body)));
  const auto id = parse_int(response, "ID");
  const auto granted_ttl = parse_int(response, "TTL");
  if (!id || !granted_ttl || *id == 0 || *granted_ttl <= 0 || *granted_ttl > 1'000'000) {
    co_return invalid("etcd's response is malformed: no lease");
  }
  body = put_body(keys_.servers + candidate_, metadata_, *id);
  SKIFF_CO_CHECK(co_await gateway_.call("/v3/kv/put", std::move(body)));
  candidate_lease_ = *id;
  co_return Duration(std::chrono::seconds(*granted_ttl));
}

// Obtains a lease and creates the leader key with it, if the key is absent. Returns true if it won.
Task<Result<bool>> EtcdElection::try_acquire() {
  // Nobody can lead until that lease ends, and etcd extends all leases when it restarts.
  if (abandoned_lease_ != 0) {
    SKIFF_CO_CHECK(co_await revoke(abandoned_lease_));
    abandoned_lease_ = 0;
  }
  const TimePoint begun = env_.clock->now();
  Duration ttl{};
  if (candidate_lease_ != 0) {
    const auto renewed = co_await renew(candidate_lease_);
    if (renewed) ttl = *renewed;
    if (ttl <= Duration::zero()) candidate_lease_ = 0;
  }
  if (candidate_lease_ == 0) {
    SKIFF_CO_TRY(ttl, co_await grant_lease());
  }
  TxnRequest txn(keys_.leader, 0);
  txn.put(keys_.leader, candidate_, candidate_lease_).else_range({keys_.leader});
  Delivery delivery{.at_most_once = true};
  const auto response = co_await gateway_.call("/v3/kv/txn", std::move(txn).body(), &delivery);
  const auto read = response ? parse_txn_response(*response) : response.error();
  if (!read) {
    // An attempt without a response may have created the key. Renewing its lease would leave the
    // cluster without a leader.
    abandoned_lease_ = std::exchange(candidate_lease_, 0);
    co_return read.error();
  }
  observed_revision_ = read->revision;
  bool won = read->succeeded;
  if (!won && !read->ranges.empty() && !read->ranges[0].kvs.empty()) {
    leader_ = read->ranges[0].kvs[0].value.substr(0, 253);
  }
  if (won) {
    leader_ = candidate_;
    term_ = read->revision;
    lease_ = std::exchange(candidate_lease_, 0);
    lease_expiry_ = begun + ttl;
    won = is_leader();
    if (!won) abandoned_lease_ = std::exchange(lease_, 0);
  }
  co_return won;
}

// Returns when the leader's key is deleted, and periodically, so that the candidate renews its
// standby lease.
Task<Result<void>> EtcdElection::wait_for_vacancy(Revision start) {
  const std::string body = watch_body(keys_.leader, keys_.leader + '\0', start);
  SKIFF_CO_TRY(auto lines, co_await gateway_.open("/v3/watch", body));
  const TimePoint recheck_at = env_.clock->now() + options_.lease / 2;
  while (env_.clock->now() < recheck_at) {
    const auto line = co_await lines->next(recheck_at - env_.clock->now());
    if (!line && line.error().code == Code::timeout) break;
    if (!line) co_return line.error();
    SKIFF_CO_TRY(const auto response, parse_watch_response(*line));
    if (response.canceled) break;
    for (const WatchEvent& event : response.events) {
      if (event.erase) co_return Result<void>();
    }
  }
  co_return Result<void>();
}

// Returns the lease's TTL, measured from before the request; zero if it has expired.
Task<Result<Duration>> EtcdElection::renew(std::int64_t lease) {
  const std::string body = fmt::format("{{\"ID\":\"{}\"}}", lease);
  SKIFF_CO_TRY(const auto response, co_await gateway_.call("/v3/lease/keepalive", body));
  const auto ttl = parse_int(response["result"], "TTL");
  if (!ttl || *ttl > 1'000'000) co_return invalid("etcd's response is malformed: no TTL");
  co_return Duration(std::chrono::seconds(std::max<std::int64_t>(*ttl, 0)));
}

Task<void> EtcdElection::renew_while_leader() {
  while (is_leader()) {
    const Duration left = lease_expiry_ - env_.clock->now();
    co_await env_.clock->sleep_for(std::min(left, options_.lease / 3));
    const TimePoint begun = env_.clock->now();
    if (begun >= lease_expiry_) break;
    const auto ttl = co_await with_timeout(*env_.clock, lease_expiry_ - begun,
                                           std::string("etcd's lease"), renew(lease_));
    if (ttl && *ttl <= Duration::zero()) break;
    if (ttl) lease_expiry_ = std::max(lease_expiry_, begun + *ttl);
    if (!ttl) log::warn("etcd", "failed to renew the leader lease", {{"error", ttl.error()}});
  }
}

Task<void> EtcdElection::hold_leadership() {
  co_await contain(env_, "leader-election", "lease", renew_while_leader());
  abandoned_lease_ = std::exchange(lease_, 0);
  log::warn("etcd", "leadership lost", {{"name", candidate_}});
  changed_.notify_all();
}

Task<Result<std::vector<Candidate>>> EtcdElection::candidates() {
  RangeRequest request{keys_.leader};
  SKIFF_CO_TRY(const auto leader, co_await gateway_.probe(request));
  const std::string leader_name = leader.kvs.empty() ? "" : leader.kvs[0].value;
  request.key = keys_.servers;
  request.end = store::Range::prefix(keys_.servers).end;
  SKIFF_CO_TRY(const auto all, co_await gateway_.probe(request));
  std::vector<Candidate> out;
  for (const KeyValue& kv : all.kvs) {
    if (!kv.key.starts_with(keys_.servers)) continue;
    Candidate candidate{kv.key.substr(keys_.servers.size()), kv.value, false};
    candidate.is_leader = candidate.name == leader_name;
    out.push_back(std::move(candidate));
  }
  co_return out;
}

Task<void> EtcdElection::lost() {
  while (lease_ != 0) co_await changed_.wait();
}

Task<Result<void>> EtcdElection::revoke(std::int64_t lease) {
  const std::string body = fmt::format("{{\"ID\":\"{}\"}}", lease);
  SKIFF_CO_CHECK(ignore_error(Code::not_found, co_await gateway_.call("/v3/lease/revoke", body)));
  co_return Result<void>();
}

Task<void> EtcdElection::close() {
  co_await tasks_.cancel_and_join();
  const std::array leases = {std::exchange(lease_, 0), std::exchange(candidate_lease_, 0),
                             std::exchange(abandoned_lease_, 0)};
  changed_.notify_all();
  for (const std::int64_t lease : leases) {
    if (lease == 0) continue;
    const auto revoked = co_await revoke(lease);
    if (revoked) continue;
    log::info("etcd", "failed to revoke the election's lease; it will expire",
              {{"error", revoked.error()}});
  }
}

}  // namespace

Result<std::unique_ptr<Election>> open_election(Env env, EtcdOptions options, std::string candidate,
                                                std::string metadata) {
  SKIFF_CHECK(check_options(options));
  if (candidate.empty() || candidate.size() > 253) {
    return bad_request("etcd: a candidate name must have 1 to 253 characters");
  }
  return std::unique_ptr<Election>(std::make_unique<EtcdElection>(
      env, std::move(options), std::move(candidate), std::move(metadata)));
}

}  // namespace skiff::etcd
