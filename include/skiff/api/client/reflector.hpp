// Reflector: an informer's list-and-watch loop without the cache, for consumers that store less
// than whole objects.
#pragma once

#include <span>
#include <vector>

#include "skiff/api/client/client.hpp"

namespace skiff::client {

// Receives one resource's state and changes, on its strand, in revision order.
class WatchSink {
 public:
  virtual ~WatchSink() = default;
  // A list replaces everything known: begin, any number of pages, end. A list that fails half way
  // starts anew with list_begin().
  virtual void list_begin() = 0;
  virtual void list_page(std::vector<ObjectPtr> objects) = 0;
  virtual void list_end(std::int64_t revision) = 0;
  virtual void list_failed(const Error& /*error*/) {}
  // Changes after the list, without bookmarks.
  virtual void changes(std::span<const WatchEvent> events) = 0;
  // All changes up to `revision` have been delivered.
  virtual void on_progress(std::int64_t revision) = 0;
};

// Passes one list to `sink`, and returns its resourceVersion.
Task<Result<std::string>> list_into(Client* client, Ref ref, ListOptions options, WatchSink* sink);

// Runs until cancelled. Lists in pages (options.limit, 500 when 0) and watches from there. After an
// outage, it resumes from the last revision seen. After other errors, or if the watch keeps
// breaking, it lists again. Errors are logged and retried after a back-off of 100 ms doubling to
// 30 s, with jitter from env.random; lasting ones appear in stale_caches(env). `client` and `sink`
// outlive the task.
Task<void> reflect(Env env, Client* client, Ref ref, ListOptions options, WatchSink* sink);

// The numeric resourceVersion `text`; 0 when it is not a number.
std::int64_t parse_revision(std::string_view text) noexcept;

}  // namespace skiff::client
