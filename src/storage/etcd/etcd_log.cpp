#include "etcd_log.hpp"

#include <fmt/format.h>

namespace skiff::etcd {
namespace {

metrics::Registry& registry_of(const Env& env, metrics::Registry& own) {
  return env.metrics != nullptr ? *env.metrics : own;
}

}  // namespace

EtcdLog::EtcdLog(Env env, EtcdOptions options)
    : env_(env),
      options_(std::move(options)),
      gateway_(env, options_),
      codec_(options_.prefix, options_.encryptor),
      connected_(registry_of(env, own_metrics_)
                     .gauge("skiff_etcd_connected",
                            "1 if etcd is reachable and its watch is active, otherwise 0.")),
      full_gauge_(
          registry_of(env, own_metrics_)
              .gauge("skiff_etcd_full",
                     "1 if etcd rejects writes because its database is full, otherwise 0.")),
      watches_(registry_of(env, own_metrics_)
                   .counter("skiff_etcd_watches_total",
                            "Number of times the etcd watch was started or resumed.")),
      relists_(registry_of(env, own_metrics_)
                   .counter("skiff_etcd_rereads_total", "Number of full state reloads from etcd.")),
      tasks_(env.executor) {}

store::LeaderRole EtcdLog::leader_role() const {
  return online_ && !closed_ ? store::LeaderRole::follower : store::LeaderRole::none;
}

Error EtcdLog::offline_error() const {
  const std::string reason = closed_ ? "the store is closed" : connection_error_;
  return {Code::unavailable, "nothing was sent to etcd: " + reason};
}

Task<Result<void>> EtcdLog::append(store::Records) {
  co_return Error{Code::internal, "append is not supported: etcd assigns revisions"};
}

Task<Result<void>> EtcdLog::replace(Recovered, std::vector<store::Record>) {
  co_return Error{Code::bad_request,
                  "cannot restore a snapshot into etcd, which assigns its own revisions; restore "
                  "it with the sqlite datastore, or use etcdctl snapshot"};
}

Task<Result<EtcdLog::Recovered>> EtcdLog::replay(std::function<void(store::Record)> each) {
  SKIFF_CO_CHECK(co_await claim_prefix());
  const store::Range all;
  Result<Listing> read = co_await list(all, 0, 0);
  // The revision may be compacted while its pages are read.
  for (int retries = 0; retries < 4 && !read && read.error().code == Code::expired; ++retries)
    read = co_await list(all, 0, 0);
  SKIFF_CO_TRY(Listing listing, std::move(read));
  SKIFF_CO_CHECK(co_await refresh_compacted(listing.revision));
  SKIFF_CO_CHECK(codec_.use_data_keys(listing.records));
  remember_newest(listing.records);
  for (store::Record& record : listing.records) each(std::move(record));
  next_revision_ = listing.revision + 1;
  online_ = true;
  connected_.set(1);
  if (listener_ != nullptr) tasks_.spawn("etcd watch", watch_loop());
  if (options_.history > Duration::zero()) tasks_.spawn("etcd retention", compaction_loop());
  Recovered out;
  out.revision = listing.revision;
  out.compacted = compacted_;
  co_return out;
}

Task<Result<void>> EtcdLog::compact(Revision revision) {
  const std::string body = fmt::format("{{\"revision\":\"{}\"}}", revision);
  SKIFF_CO_CHECK(ignore_error(Code::expired, co_await gateway_.call("/v3/kv/compaction", body)));
  compacted_ = std::max(compacted_, revision);
  co_return Result<void>();
}

// Barriers that arrive during a read share the next read, which starts after them.
Task<Result<Revision>> EtcdLog::barrier() {
  if (leader_role() == store::LeaderRole::none) co_return offline_error();
  if (!next_round_) next_round_ = std::make_shared<Round>(env_.executor);
  const std::shared_ptr<Round> round = next_round_;
  if (!reading_) {
    reading_ = true;
    tasks_.spawn("etcd barrier", read_rounds());
  }
  while (!round->finished) co_await round->done.wait();
  co_return round->outcome;
}

Task<void> EtcdLog::read_rounds() {
  while (next_round_) {
    round_ = std::exchange(next_round_, nullptr);
    round_->outcome = co_await probe();
    round_->finished = true;
    round_->done.notify_all();
    round_.reset();
  }
  reading_ = false;
}

Task<Result<void>> EtcdLog::close() {
  closed_ = true;
  co_await tasks_.cancel_and_join();
  const Error error{Code::unavailable,
                    "the store was closed; it is not known whether the write was applied"};
  fail_waiting(error);
  for (const auto& round : {round_, next_round_}) {
    if (!round) continue;
    round->outcome = error;
    round->finished = true;
    round->done.notify_all();
  }
  co_return Result<void>();
}

Result<std::unique_ptr<store::Log>> open_etcd_log(Env env, EtcdOptions options) {
  SKIFF_CHECK(check_options(options));
  return std::unique_ptr<store::Log>(std::make_unique<EtcdLog>(env, std::move(options)));
}

}  // namespace skiff::etcd
