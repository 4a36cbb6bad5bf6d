// Streams watch events over HTTP or WebSocket. A JSON event shares the object's stored bytes, so it
// is not copied for each watcher.
#pragma once

#include <unordered_set>

#include "handlers/history_access.hpp"
#include "handlers/watch_throttle.hpp"
#include "request/context.hpp"
#include "serializer/event_cache.hpp"

namespace skiff::apiserver {

class WatchSession;

class WatchHandler {
 public:
  WatchHandler(Env env, registry::Registry& registry, HistoryAccess& history_access,
               Duration default_timeout, Duration bookmark_interval)
      : env_(env),
        registry_(registry),
        history_access_(history_access),
        default_timeout_(default_timeout),
        bookmark_interval_(bookmark_interval) {}

  // Sends the response header. Call run() next.
  Task<Result<std::shared_ptr<WatchSession>>> begin(Context* c, http::Exchange* exchange);
  // Sends events until the watch ends. Does not need the Context.
  static Task<void> run(WatchSession* session);
  // Ends the watches whenever this server has had no leader for a few seconds, so that their
  // clients go to another server (etcd: require-leader). Runs until cancelled.
  Task<void> end_watches_without_leader();

 private:
  Env env_;
  registry::Registry& registry_;
  HistoryAccess& history_access_;
  Duration default_timeout_;
  Duration bookmark_interval_;
  WatchThrottle throttle_;
  EventCache protobuf_events_;
  std::unordered_set<WatchSession*> requiring_leader_;
};

}  // namespace skiff::apiserver
