// Reads current and historical state from etcd.
#include <fmt/format.h>

#include <algorithm>

#include "etcd_log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::etcd {
namespace {

constexpr std::int64_t kInitialPageKeys = 128;
constexpr std::int64_t kMaxPageKeys = 8192;
constexpr std::size_t kSmallPageBytes = 2U << 20U;  // pages grow while they are smaller
constexpr std::size_t kLargePageBytes = 8U << 20U;

Error malformed_page() { return invalid("etcd's response is malformed: a page without progress"); }

// skiff would start an empty cluster among another program's keys, and compact their history.
Task<Result<void>> check_prefix_is_own(Gateway* gateway, std::string prefix) {
  const Keys keys(prefix);
  SKIFF_CO_TRY(const RangeResponse marked, co_await gateway->range(RangeRequest{keys.format}));
  if (!marked.kvs.empty()) co_return Result<void>();
  const store::Range all = store::Range::prefix(prefix + "/");
  const RangeRequest first{all.begin, all.end, 0, 1, true};
  SKIFF_CO_TRY(const RangeResponse found, co_await gateway->range(first));
  // Another server may be starting at the same time.
  if (found.kvs.empty() || keys.is_own(found.kvs[0].key)) co_return Result<void>();
  co_return Error{Code::conflict,
                  "etcd at " + gateway->endpoint() + ": \"" + prefix +
                      "\" contains keys of another Kubernetes or application, such as \"" +
                      found.kvs[0].key.substr(0, 100) +
                      "\"; skiff cannot read them and has changed nothing; choose another prefix"};
}

}  // namespace

Task<Result<EtcdLog::Listing>> EtcdLog::list(store::Range range, Revision at, std::size_t limit) {
  Listing out;
  out.revision = at;
  store::Range span = codec_.keys.objects(range);
  std::int64_t page_size = kInitialPageKeys;
  for (;;) {
    RangeRequest request{span.begin, span.end, out.revision, page_size, false};
    const std::size_t wanted = limit == 0 ? 0 : limit - out.records.size();
    if (limit != 0) request.limit = std::min(page_size, static_cast<std::int64_t>(wanted));
    auto page = co_await gateway_.range(request);
    // A large page can time out on a slow link. Reads of past state fail: a client waits for them.
    const bool may_be_slow = !page && page.error().code == Code::unavailable && at == 0;
    if (!page && (may_be_slow || page.error().code == Code::too_large) && request.limit > 1) {
      page_size = std::max<std::int64_t>(1, request.limit / 8);
      continue;
    }
    if (!page) co_return page.error();
    if (out.revision == 0) out.revision = page->revision;
    if (etcd_cluster_id_.empty()) etcd_cluster_id_ = page->cluster;
    std::size_t bytes = 0;
    for (const KeyValue& kv : page->kvs) {
      if (kv.key < span.begin || kv.key >= span.end) co_return malformed_page();
      span.begin = kv.key + '\0';
      bytes += kv.value.size();
      SKIFF_CO_TRY(auto record, codec_.record(kv));
      out.records.push_back(std::move(record));
    }
    if (!page->more || (limit != 0 && out.records.size() >= limit)) break;
    if (page->kvs.empty()) co_return malformed_page();
    if (bytes < kSmallPageBytes) page_size = std::min(page_size * 2, kMaxPageKeys);
    if (bytes > kLargePageBytes) page_size = std::max<std::int64_t>(page_size / 2, 1);
  }
  if (out.revision == 0) co_return malformed_page();
  co_return out;
}

Task<Result<std::string>> EtcdLog::put_if_absent(std::string key, std::string value) {
  TxnRequest txn(key, 0);
  txn.put(key, value).else_range({key});
  SKIFF_CO_TRY(auto response, co_await gateway_.call("/v3/kv/txn", std::move(txn).body()));
  SKIFF_CO_TRY(const auto read, parse_txn_response(response));
  if (read.succeeded) co_return value;
  if (read.ranges.empty() || read.ranges[0].kvs.empty()) co_return std::string();
  co_return read.ranges[0].kvs[0].value;
}

// The first server records the data format and cluster ID. Later servers write nothing unless both
// match.
Task<Result<void>> EtcdLog::claim_prefix() {
  SKIFF_CO_CHECK(co_await check_prefix_is_own(&gateway_, options_.prefix));
  const std::string& name = codec_.keys.format;
  const std::string wanted = fmt::to_string(kFormat);
  SKIFF_CO_TRY(const std::string format, co_await put_if_absent(name, wanted));
  if (format != wanted) {
    co_return invalid("etcd at " + gateway_.endpoint() + ": \"" + name + "\" contains \"" +
                      format.substr(0, 40) +
                      "\", not \"1\": it belongs to a newer skiff or another "
                      "application; choose another prefix or upgrade");
  }
  const std::string random = fmt::to_string(env_.random->next());
  SKIFF_CO_TRY(instance_, co_await put_if_absent(codec_.keys.instance, random));
  if (options_.cluster.empty()) co_return Result<void>();
  SKIFF_CO_TRY(const std::string cluster,
               co_await put_if_absent(codec_.keys.cluster, options_.cluster));
  if (cluster == options_.cluster) co_return Result<void>();
  co_return Error{Code::conflict, "etcd at " + gateway_.endpoint() + ": \"" + options_.prefix +
                                      "\" belongs to another cluster (" + cluster.substr(0, 12) +
                                      "..., this is " + options_.cluster.substr(0, 12) +
                                      "...): nothing was changed there"};
}

Task<Result<std::string>> read_cluster_id(Env env, EtcdOptions options) {
  SKIFF_CO_CHECK(check_options(options));
  Gateway gateway(env, options);
  SKIFF_CO_CHECK(co_await check_prefix_is_own(&gateway, options.prefix));
  const Keys keys(options.prefix);
  SKIFF_CO_TRY(const auto response, co_await gateway.range(RangeRequest{keys.cluster}));
  co_return response.kvs.empty() ? std::string() : response.kvs[0].value;
}

Task<Result<bool>> EtcdLog::readable(Revision at) {
  const auto response = co_await gateway_.range(RangeRequest{codec_.keys.newest, "", at, 1, true});
  if (response) co_return true;
  if (response.error().code == Code::expired) co_return false;
  co_return response.error();
}

// etcd does not report its compacted revision, so probe which revisions are readable.
Task<Result<void>> EtcdLog::refresh_compacted(Revision newest) {
  SKIFF_CO_TRY(const auto marker, co_await gateway_.range(RangeRequest{codec_.keys.compaction}));
  Revision low = compacted_;
  if (!marker.kvs.empty()) low = std::max(low, parse_integer(marker.kvs[0].value).value_or(0));
  low = std::clamp<Revision>(low, 1, newest);
  auto is_readable = co_await readable(low);
  if (!is_readable) co_return is_readable.error();
  Revision high = *is_readable ? low : newest;
  while (low < high) {
    const Revision middle = low + (high - low) / 2;
    is_readable = co_await readable(middle);
    if (!is_readable) co_return is_readable.error();
    if (*is_readable) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  compacted_ = high;
  co_return Result<void>();
}

// On a compaction error, fetches the compacted revision.
Task<Error> EtcdLog::as_expired(Error error) {
  if (error.code != Code::expired) co_return error;
  const auto newest = co_await probe();
  if (newest) (void)co_await refresh_compacted(std::max(*newest, compacted_));
  co_return Error{
      Code::expired,
      fmt::format("etcd has compacted the revisions before {} and cannot serve them", compacted_)};
}

Task<Result<std::vector<store::Record>>> EtcdLog::state(store::Range range, Revision at,
                                                        std::size_t limit) {
  if (at < compacted_) {
    co_return co_await as_expired(Error{Code::expired, ""});
  }
  auto listing = co_await list(std::move(range), at, limit);
  if (!listing) co_return co_await as_expired(listing.error());
  co_return std::move(listing->records);
}

// The revision of the last transaction at or before `until`; 0: none.
Task<Result<Revision>> EtcdLog::newest_until(Revision until) {
  RangeRequest request{codec_.keys.newest, "", 0, 1, true};
  auto response = co_await gateway_.range(request);
  if (!response) co_return response.error();
  if (until < response->revision) {
    request.at = until;
    response = co_await gateway_.range(request);
    if (!response) co_return response.error();
  }
  co_return response->kvs.empty() ? Revision{0} : response->kvs[0].modified;
}

Task<Result<std::vector<store::Record>>> EtcdLog::history(store::Range range, Revision after,
                                                          Revision until, std::size_t limit) {
  if (after < compacted_) {
    co_return co_await as_expired(Error{Code::expired, ""});
  }
  const auto last = co_await newest_until(until);
  if (!last) co_return co_await as_expired(last.error());
  if (*last <= after) co_return std::vector<store::Record>();
  if (range.end == range.begin + '\0') {
    auto records = co_await key_history(range.begin, after, *last, limit);
    if (records) co_return records;
    if (records.error().code != Code::not_found) co_return co_await as_expired(records.error());
  }
  auto records = co_await range_history(std::move(range), after, *last, limit);
  if (!records) co_return co_await as_expired(records.error());
  co_return records;
}

Task<Result<store::Record>> EtcdLog::tombstone_at(Revision at) {
  const auto response = co_await gateway_.range(RangeRequest{codec_.keys.newest, "", at, 1, false});
  if (!response) co_return response.error();
  if (response->kvs.empty() || response->kvs[0].modified != at) {
    co_return Error{Code::not_found, "not deleted by skiff"};
  }
  co_return codec_.tombstone_record(response->kvs[0]);
}

// A key that exists at `until`: watches that key alone, up to its version at `until`. Fails with
// not_found if the caller must use range_history() instead.
Task<Result<std::vector<store::Record>>> EtcdLog::key_history(std::string key, Revision after,
                                                              Revision until, std::size_t limit) {
  const std::string name = codec_.keys.object(key);
  SKIFF_CO_TRY(const auto current, co_await gateway_.range(RangeRequest{name, "", until, 1, true}));
  if (current.kvs.empty()) co_return Error{Code::not_found, ""};
  std::vector<store::Record> out;
  const Revision last = current.kvs[0].modified;
  if (last <= after) co_return out;
  auto lines = co_await gateway_.open("/v3/watch", watch_body(name, name + '\0', after + 1));
  if (!lines) co_return lines.error();
  for (;;) {
    SKIFF_CO_TRY(const auto line, co_await (*lines)->next(options_.request_timeout));
    SKIFF_CO_TRY(const auto response, parse_watch_response(line));
    if (response.canceled) co_return Error{Code::expired, response.reason};
    for (const WatchEvent& event : response.events) {
      if (event.kv.modified > last) co_return out;
      if (event.kv.key != name) co_return malformed_page();
      if (event.erase) {
        SKIFF_CO_TRY(out.emplace_back(), co_await tombstone_at(event.kv.modified));
      } else {
        SKIFF_CO_TRY(out.emplace_back(), codec_.record(event.kv));
      }
      if (event.kv.modified == last || out.size() == limit) co_return out;
    }
  }
}

// Watches all keys after `after` and filters by `range`. Ends at the transaction `until`.
Task<Result<std::vector<store::Record>>> EtcdLog::range_history(store::Range range, Revision after,
                                                                Revision until, std::size_t limit) {
  const store::Range watched = codec_.keys.watched();
  const std::string body = watch_body(watched.begin, watched.end, after + 1);
  SKIFF_CO_TRY(auto lines, co_await gateway_.open("/v3/watch", body));
  std::vector<store::Record> out;
  RecordAssembler assembler(codec_);
  for (;;) {
    SKIFF_CO_TRY(const auto line, co_await lines->next(options_.request_timeout));
    SKIFF_CO_TRY(const auto response, parse_watch_response(line));
    if (response.canceled) co_return Error{Code::expired, response.reason};
    SKIFF_CO_TRY(auto assembled, assembler.feed(response));
    const std::vector<store::Record>& records = assembled.records;
    for (std::size_t i = 0; i < records.size(); ++i) {
      const Revision at = records[i].item->modified;
      if (at <= until && range.contains(records[i].item->key)) out.push_back(records[i]);
      if (i + 1 < records.size() && records[i + 1].item->modified == at) continue;
      if (at >= until || (limit != 0 && out.size() >= limit)) co_return out;
    }
    if (assembled.foreign_revision != 0) {
      co_return unavailable(
          fmt::format("another client modified skiff's keys in etcd "
                      "at revision {}; that history is unavailable",
                      assembled.foreign_revision));
    }
  }
}

}  // namespace skiff::etcd
