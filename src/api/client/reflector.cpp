// The list-and-watch loop (upstream: Reflector).
#include "skiff/api/client/reflector.hpp"

#include "skiff/api/emulation.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/stale_caches.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::client {
namespace {

constexpr std::int64_t kPageSize = 500;
constexpr std::size_t kObjectsPerYield = 100, kBytesPerYield = 512 * 1024;
constexpr Duration kInitialRetry = 100ms;
constexpr Duration kMaxRetryDelay = 30s;
constexpr Duration kHealthyWatch = 5s;  // a watch that lasts this long counts as progress
// Watches of one revision that may break at once, before a list skips what breaks them.
constexpr int kMaxBrokenWatches = 5;
// How long a cache may fail before it is reported. The second allows for a server's restart.
constexpr Duration kStaleAfter = 10s, kStaleAfterOutage = 30s;

std::string describe(const Ref& ref) {
  return ref.group.empty() ? ref.resource : ref.resource + "." + ref.group;
}

struct Reflector {
  Env env;
  Client* client;
  Ref ref;
  ListOptions options;
  WatchSink* sink;
  Backoff backoff;
  std::string revision;  // last observed resourceVersion
  // Since the last progress of a watch. A list is none, because it is outdated at once.
  std::optional<TimePoint> failing_since;
  int broken_watches = 0;
  StaleCacheReport stale;
};

// Whether `error` is about the connection or the server, so that a list would only add load.
bool is_server_outage(const Error& error) {
  if (has_cause(error, "ResourceVersionTooLarge")) return false;
  return error.code == Code::unavailable || error.code == Code::timeout ||
         error.code == Code::too_many_requests || error.code == Code::unauthorized;
}

void record_failure(Reflector* r, const Error& error) {
  // A resource that is not served, such as that of an optional CRD, has no changes to miss.
  if (error.code == Code::not_found) {
    r->failing_since.reset();
    r->stale.reset();
    return;
  }
  const TimePoint now = r->env.clock->now();
  if (!r->failing_since) r->failing_since = now;
  if (now - *r->failing_since < (is_server_outage(error) ? kStaleAfterOutage : kStaleAfter)) return;
  if (!r->stale) {
    log::warn("client", "cache is stale",
              {{"resource", describe(r->ref)},
               {"duration", fmt::format("{}s", (now - *r->failing_since) / 1s)}});
  }
  r->stale = report_stale_cache(r->env, describe(r->ref), error.message);
}

void record_progress(Reflector* r) {
  if (r->stale) log::info("client", "cache is current again", {{"resource", describe(r->ref)}});
  r->stale.reset();
  r->failing_since.reset();
  r->broken_watches = 0;
  r->backoff.reset();
}

void deliver(Reflector* r, std::vector<WatchEvent> events) {
  if (events.empty()) return;
  const WatchEvent& last = events.back();
  const std::int64_t revision =
      last.revision != 0 ? last.revision : parse_revision(last.object->resource_version());
  r->revision = fmt::to_string(revision);
  std::erase_if(events, [](const WatchEvent& e) { return e.type == WatchEvent::Type::bookmark; });
  if (!events.empty()) r->sink->changes(events);
  r->sink->on_progress(revision);
}

// Reads one stream until it breaks.
Task<Error> consume_watch(Reflector* r, std::unique_ptr<WatchStream> stream) {
  for (;;) {
    SKIFF_CO_TRY(std::vector<WatchEvent> events, co_await stream->next());
    record_progress(r);
    deliver(r, std::move(events));
  }
}

// The same after a report, which must also end if the resource has no changes.
Task<Error> consume_watch_of_stale_cache(Reflector* r, std::unique_ptr<WatchStream> stream) {
  const auto end_report = [](Reflector* reflector) -> Task<void> {
    co_await reflector->env.clock->sleep_for(kHealthyWatch);
    record_progress(reflector);
    for (;;) co_await reflector->env.clock->sleep_for(24h);
  };
  const auto ended = co_await race_for(consume_watch(r, std::move(stream)), end_report(r));
  co_return ended.value_or(Error{Code::canceled, "the watch was canceled"});
}

// Records the end of a watch that was open for `lasted`. True if it should be resumed.
bool handle_watch_end(Reflector* r, const Error& error, Duration lasted) {
  const bool expected = is_server_outage(error) || error.code == Code::expired;
  if (expected && lasted >= kHealthyWatch) record_progress(r);
  record_failure(r, error);
  if (expected && ++r->broken_watches < kMaxBrokenWatches) {
    log::debug("client", "watch ended", {{"resource", describe(r->ref)}, {"error", error}});
    return error.code != Code::expired;
  }
  log::warn("client", "watch failed", {{"resource", describe(r->ref)}, {"error", error}});
  r->broken_watches = 0;
  return false;
}

// Watches from r->revision on; returns when a new list is needed.
Task<void> watch_until_relist(Reflector* r) {
  for (;;) {
    ListOptions options;
    options.label_selector = r->options.label_selector;
    options.field_selector = r->options.field_selector;
    options.resource_version = r->revision;
    options.bookmarks = true;
    auto stream = co_await r->client->watch(r->ref, options);
    if (stream) {
      const TimePoint opened = r->env.clock->now();
      const auto consume = r->stale ? consume_watch_of_stale_cache : consume_watch;
      const Error ended = co_await consume(r, std::move(*stream));
      if (co_await stop_requested()) co_return;
      if (!handle_watch_end(r, ended, r->env.clock->now() - opened)) co_return;
    } else {
      record_failure(r, stream.error());
      if (stream.error().code == Code::expired) co_return;
      log::warn("client", "failed to start watch",
                {{"resource", describe(r->ref)}, {"error", stream.error()}});
      if (!is_server_outage(stream.error())) co_return;
    }
    co_await r->env.clock->sleep_for(r->backoff.next(*r->env.random));
  }
}

}  // namespace

std::int64_t parse_revision(std::string_view text) noexcept {
  return parse_integer(text).value_or(0);
}

Task<Result<std::string>> list_into(Client* client, Ref ref, ListOptions options, WatchSink* sink) {
  std::string revision;
  if (options.limit <= 0) options.limit = kPageSize;
  sink->list_begin();
  for (;;) {
    SKIFF_CO_TRY(List page, co_await client->list(ref, options));
    revision = page.resource_version;
    options.continue_token = std::move(page.continue_token);
    // The sink parses and handles every object.
    std::vector<ObjectPtr> part;
    std::size_t bytes = 0;
    for (ObjectPtr& object : page.items) {
      bytes += object->json().size();
      part.push_back(std::move(object));
      if (part.size() < kObjectsPerYield && bytes < kBytesPerYield) continue;
      sink->list_page(std::exchange(part, {}));
      bytes = 0;
      co_await yield();
    }
    if (!part.empty()) sink->list_page(std::move(part));
    if (options.continue_token.empty()) break;
    options.resource_version.clear();
    options.resource_version_match.clear();
  }
  sink->list_end(parse_revision(revision));
  co_return revision;
}

Task<void> reflect(Env env, Client* client, Ref ref, ListOptions options, WatchSink* sink) {
  Reflector r{
      env, client, std::move(ref), std::move(options), sink, Backoff(kInitialRetry, kMaxRetryDelay),
      ""};
  for (;;) {
    const Result<std::string> listed = co_await list_into(client, r.ref, r.options, sink);
    if (listed) {
      r.revision = *listed;
      co_await watch_until_relist(&r);
      log::debug("client", "listing again", {{"resource", describe(r.ref)}});
      // Backs off in case every watch fails immediately.
      co_await env.clock->sleep_for(r.backoff.next(*env.random));
      continue;
    }
    if (listed.error().code == Code::not_found &&
        api::is_of_other_release(r.ref.group, r.ref.version, r.ref.resource)) {
      sink->list_begin();
      sink->list_end(0);
      for (;;) co_await env.clock->sleep_for(24h);  // only a restart changes the release
    }
    record_failure(&r, listed.error());
    sink->list_failed(listed.error());
    log::warn("client", "list failed", {{"resource", describe(r.ref)}, {"error", listed.error()}});
    co_await env.clock->sleep_for(r.backoff.next(*env.random));
  }
}

}  // namespace skiff::client
