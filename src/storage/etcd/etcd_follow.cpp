// Maintains the etcd watch that delivers all records, including this server's own writes.
#include <algorithm>

#include "etcd_log.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::etcd {
namespace {

constexpr Duration kMaxBackoff = 5s;
constexpr Duration kMinCompactionInterval = 250ms;

}  // namespace

void EtcdLog::set_online(bool online, const Error* error) {
  if (error != nullptr && (online_ || connection_error_ != error->message)) {
    connection_error_ = error->message;
    log::warn("etcd", "etcd is unavailable; writes and consistent reads fail", {{"error", *error}});
  }
  if (online == online_) return;
  online_ = online;
  connected_.set(online ? 1 : 0);
  if (online) log::info("etcd", "etcd is available again", {{"endpoint", gateway_.endpoint()}});
  if (listener_ != nullptr) listener_->leader_changed();
}

void EtcdLog::set_full(bool full) {
  if (full == full_) return;
  full_ = full;
  full_gauge_.set(full ? 1 : 0);
  if (full) {
    log::error("etcd", "etcd's database is full; writes fail until space is freed",
               {{"endpoint", gateway_.endpoint()}});
  } else {
    log::info("etcd", "etcd accepts writes again", {{"endpoint", gateway_.endpoint()}});
  }
}

// A linearizable read of `newest`: the revision of the last transaction. Also tells whether this is
// still the etcd that was read before.
Task<Result<Revision>> EtcdLog::probe() {
  if (replaced_) co_return *replaced_;
  const RangeRequest request{codec_.keys.newest, "", 0, 1, true};
  const Revision known = next_revision_ - 1;  // the watch may overtake the answer
  SKIFF_CO_TRY(const auto response, co_await gateway_.probe(request));
  if (etcd_cluster_id_.empty()) etcd_cluster_id_ = response.cluster;
  if (response.cluster != etcd_cluster_id_) co_return mark_replaced("the cluster ID changed");
  if (response.revision < known) {
    co_return mark_replaced(
        fmt::format("it is at revision {}, was at {}", response.revision, known));
  }
  co_return response.kvs.empty() ? Revision{1} : response.kvs[0].modified;
}

// While disconnected, etcd may have been wiped and refilled past our revision.
Task<Result<void>> EtcdLog::check_instance() {
  SKIFF_CO_TRY(const auto response, co_await gateway_.probe(RangeRequest{codec_.keys.instance}));
  if (!response.kvs.empty() && response.kvs[0].value == instance_) co_return Result<void>();
  co_return mark_replaced("its data was deleted");
}

// While disconnected, etcd may have been restored from a backup and written past our revision. The
// newest record that this server has seen is then not part of its history. Fails with expired.
Task<Result<void>> EtcdLog::check_timeline() {
  if (!newest_) co_return Result<void>();
  const store::Record seen = *newest_;
  const std::string key = seen.erase ? codec_.keys.newest : codec_.keys.object(seen.item->key);
  SKIFF_CO_TRY(const auto response,
               co_await gateway_.range(RangeRequest{key, "", next_revision_ - 1, 1, false}));
  if (!response.kvs.empty() && response.kvs[0].modified == seen.item->modified) {
    const KeyValue& found = response.kvs[0];
    const Result<store::Record> stored =
        seen.erase ? codec_.tombstone_record(found) : codec_.record(found);
    if (stored && stored->item->key == seen.item->key && stored->item->value == seen.item->value) {
      co_return Result<void>();
    }
  }
  co_return Error{
      Code::expired,
      fmt::format(
          "etcd was restored from a backup: it does not have revision {} as this server saw it",
          seen.item->modified)};
}

void EtcdLog::remember_newest(const std::vector<store::Record>& state) {
  const auto newest =
      std::ranges::max_element(state, {}, [](const store::Record& r) { return r.item->modified; });
  newest_ = newest == state.end() ? std::nullopt : std::optional(*newest);
}

// This server's in-memory state has diverged irrecoverably from etcd.
Error EtcdLog::mark_replaced(const std::string& cause) {
  replaced_ = Error{Code::unavailable,
                    "etcd at " + gateway_.endpoint() + " was replaced or restored from a backup (" +
                        cause + "); restart skiff to load its current state, on the agents too"};
  return *replaced_;
}

Task<void> EtcdLog::watch_loop() {
  Backoff backoff(options_.backoff, kMaxBackoff);
  for (;;) {
    watch_established_ = false;
    health_check_failed_ = false;
    Error ended = co_await watch_once();
    if (ended.code == Code::expired) {
      log::warn("etcd", "reloading all state from etcd", {{"reason", ended}});
      const auto resynced = co_await resync();
      if (resynced) continue;
      ended = resynced.error();
    } else if (watch_established_) {
      // The watch was healthy, so reset the backoff and try the next endpoint.
      backoff.reset();
      const bool has_other_endpoints = options_.endpoints.size() > 1;
      if (gateway_.endpoint() == watched_endpoint_) gateway_.next_endpoint();
      Result<Revision> probed = ended;
      if (!health_check_failed_ || has_other_endpoints) probed = co_await probe();
      if (probed) {
        co_await env_.clock->sleep_for(options_.backoff);
        continue;
      }
      ended = probed.error();
    }
    set_online(false, &ended);
    gateway_.next_endpoint();
    const Duration pause = backoff.next();
    const auto jitter = static_cast<std::int64_t>(
        env_.random->below(static_cast<std::uint64_t>(pause.count() / 2 + 1)));
    co_await env_.clock->sleep_for(pause + Duration(jitter));
  }
}

// Connects, delivers, and returns why it ended.
Task<Error> EtcdLog::watch_once() {
  auto newest = co_await probe();
  if (!newest) co_return newest.error();
  SKIFF_CO_CHECK(co_await check_instance());
  SKIFF_CO_CHECK(co_await check_timeline());
  const store::Range watched = codec_.keys.watched();
  const std::string body = watch_body(watched.begin, watched.end, next_revision_);
  watched_endpoint_ = gateway_.endpoint();
  SKIFF_CO_TRY(auto lines, co_await gateway_.open("/v3/watch", body));
  RecordAssembler assembler(codec_);
  Revision due = 0;  // must be delivered before the next idle timeout
  bool awaiting_created = true;
  for (;;) {
    const Duration idle = awaiting_created
                              ? std::min(options_.health_interval, options_.request_timeout)
                              : options_.health_interval;
    // After a failover, a watch on the previous member may never deliver again.
    const auto read =
        co_await race_for(lines->next(idle), gateway_.wait_for_endpoint_change(watched_endpoint_));
    if (!read) co_return unavailable("the watch moves to another member");
    const Result<std::string>& line = *read;
    if (!line && line.error().code == Code::timeout) {
      newest = co_await probe();
      health_check_failed_ = newest.has_error();
      if (!newest) co_return newest.error();
      if (awaiting_created || due >= next_revision_)
        co_return Error{Code::unavailable, "etcd's watch has stalled"};
      due = *newest;
      continue;
    }
    if (!line) co_return line.error();
    SKIFF_CO_TRY(const auto response, parse_watch_response(*line));
    if (response.canceled && response.compacted == 0) {
      co_return Error{Code::unavailable, "etcd ended the watch: " + response.reason};
    }
    if (response.canceled) {
      compacted_ = std::max(compacted_, response.compacted);
      co_return Error{Code::expired, "etcd compacted revisions that this server has not read"};
    }
    if (response.created) {
      awaiting_created = false;
      watch_established_ = true;
      watches_.add();
      set_online(true, nullptr);
    }
    SKIFF_CO_CHECK(handle_watch_response(response, assembler));
  }
}

Result<void> EtcdLog::handle_watch_response(const WatchResponse& response,
                                            RecordAssembler& assembler) {
  SKIFF_TRY(auto assembled, assembler.feed(response));
  if (!assembled.records.empty()) {
    if (assembled.records.front().item->modified < next_revision_) {
      return Error{Code::invalid, "etcd's response is malformed: duplicate revision"};
    }
    SKIFF_CHECK(codec_.use_data_keys(assembled.records));
    newest_ = assembled.records.back();
    next_revision_ = newest_->item->modified + 1;
    auto records = std::make_shared<std::vector<store::Record>>(std::move(assembled.records));
    listener_->deliver(std::move(records));
  }
  if (assembled.foreign_revision != 0) {
    return Error{Code::expired,
                 fmt::format("another client modified skiff's keys in etcd at revision {}",
                             assembled.foreign_revision)};
  }
  // A response without events is a progress notification.
  if (response.events.empty() && !response.created && !response.fragment) {
    next_revision_ = std::max(next_revision_, response.revision + 1);
  }
  return {};
}

Task<Result<void>> EtcdLog::resync() {
  const store::Range all;
  SKIFF_CO_TRY(auto listing, co_await list(all, 0, 0));
  SKIFF_CO_CHECK(co_await refresh_compacted(listing.revision));
  SKIFF_CO_CHECK(codec_.use_data_keys(listing.records));
  Recovered at;
  at.revision = listing.revision;
  at.compacted = compacted_;
  at.resumable = listing.revision;
  next_revision_ = listing.revision + 1;
  remember_newest(listing.records);
  listener_->replace(at, std::move(listing.records));
  relists_.add();
  co_return Result<void>();
}

// Each server uses its monotonic clock, so a wrong wall clock cannot cause early compaction. The
// first server to find a revision old enough compacts it.
Task<void> EtcdLog::compaction_loop() {
  std::deque<std::pair<TimePoint, Revision>> seen;  // which revision was newest when
  const Duration step = std::max<Duration>(options_.history / 8, kMinCompactionInterval);
  for (;;) {
    if (seen.empty() || seen.back().second != next_revision_ - 1) {
      seen.emplace_back(env_.clock->now(), next_revision_ - 1);
    }
    co_await env_.clock->sleep_for(step);
    Revision target = 0;
    const TimePoint limit = env_.clock->now() - options_.history;
    while (!seen.empty() && seen.front().first <= limit) {
      target = seen.front().second;
      seen.pop_front();
    }
    if (target <= compacted_ || !online_) continue;
    const auto done = co_await compact_once(target);
    if (!done) {
      log::warn("etcd", "failed to compact etcd; retrying", {{"error", done.error()}});
      seen.emplace_front(limit, target);
    }
  }
}

Task<Result<void>> EtcdLog::compact_once(Revision target) {
  const std::string& key = codec_.keys.compaction;
  SKIFF_CO_TRY(const auto marker, co_await gateway_.range(RangeRequest{key}));
  Revision expect = 0;
  if (!marker.kvs.empty()) {
    const Revision done = parse_integer(marker.kvs[0].value).value_or(0);
    expect = marker.kvs[0].modified;
    compacted_ = std::max(compacted_, std::min(done, next_revision_ - 1));
    if (done >= target) co_return Result<void>();
  }
  TxnRequest txn(key, expect);
  txn.put(key, fmt::to_string(target));
  const auto response = co_await gateway_.call("/v3/kv/txn", std::move(txn).body());
  // A full database rejects this write but needs compaction most, so compact anyway.
  if (!response) co_return co_await compact(target);
  SKIFF_CO_TRY(const auto read, parse_txn_response(*response));
  if (!read.succeeded) co_return Result<void>();  // another server does it
  co_return co_await compact(target);
}

}  // namespace skiff::etcd
