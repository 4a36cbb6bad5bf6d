// The list-and-watch loop (upstream: Reflector).
#include "skiff/api/client/reflector.hpp"

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::client {
namespace {

constexpr std::int64_t kPageSize = 500;
constexpr std::size_t kObjectsPerYield = 100, kBytesPerYield = 512 * 1024;
constexpr Duration kInitialRetry = 100ms;
constexpr Duration kMaxRetryDelay = 30s;
constexpr Duration kHealthyWatch = 5s;  // a watch that lasts this long resets the backoff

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
};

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

// Reads one stream until it breaks; true when the revision has expired.
Task<bool> consume_watch(Reflector* r, std::unique_ptr<WatchStream> stream) {
  for (;;) {
    auto events = co_await stream->next();
    if (!events) {
      if (events.error().code == Code::expired) co_return true;
      log::debug("client", "watch ended",
                 {{"resource", describe(r->ref)}, {"error", events.error()}});
      co_return false;
    }
    r->backoff.reset();
    deliver(r, std::move(*events));
  }
}

// Watches from r->revision on; returns when a new list is needed.
Task<void> watch_until_expired(Reflector* r) {
  for (;;) {
    ListOptions options;
    options.label_selector = r->options.label_selector;
    options.field_selector = r->options.field_selector;
    options.resource_version = r->revision;
    options.bookmarks = true;
    const TimePoint started = r->env.clock->now();
    auto stream = co_await r->client->watch(r->ref, options);
    if (stream) {
      if (co_await consume_watch(r, std::move(*stream))) co_return;
      if (r->env.clock->now() - started >= kHealthyWatch) r->backoff.reset();
    } else {
      if (stream.error().code == Code::expired) co_return;
      log::warn("client", "failed to start watch",
                {{"resource", describe(r->ref)}, {"error", stream.error()}});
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
      co_await watch_until_expired(&r);
      log::debug("client", "watch expired, listing again", {{"resource", describe(r.ref)}});
      // Backs off in case every watch expires immediately.
      co_await env.clock->sleep_for(r.backoff.next(*env.random));
      continue;
    }
    sink->list_failed(listed.error());
    log::warn("client", "list failed", {{"resource", describe(r.ref)}, {"error", listed.error()}});
    co_await env.clock->sleep_for(r.backoff.next(*env.random));
  }
}

}  // namespace skiff::client
