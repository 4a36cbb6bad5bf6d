#include <fmt/format.h>

#include "node.hpp"
#include "node_process.hpp"

namespace skiff::sim {

using store::Range;
using store::Revision;

namespace {

constexpr std::size_t kStreamWindow = 16;  // messages on their way to a client that does not read

Response failed(Error error, bool refused) {
  Response response;
  response.error = std::move(error);
  response.refused = refused;
  return response;
}

Response connection_refused() { return failed({Code::unavailable, "connection refused"}, true); }

}  // namespace

void Node::commit(std::vector<store::Op> ops, Reply reply) {
  if (store() == nullptr) return reply(connection_refused());
  process_->tasks.spawn("commit", serve_commit(process_, std::move(ops), std::move(reply)));
}

void Node::read(Range range, bool linearizable, Revision at, Reply reply) {
  if (store() == nullptr) return reply(connection_refused());
  process_->tasks.spawn("read",
                        serve_read(process_, std::move(range), linearizable, at, std::move(reply)));
}

void Node::watch(int client, store::WatchOptions options, StreamPtr stream) {
  if (store() == nullptr) {
    stream->end_error = Error{Code::unavailable, "connection refused"};
    stream->changed.notify_all();
    return;
  }
  process_->tasks.spawn("watch",
                        serve_watch(process_, client, std::move(options), std::move(stream)));
}

void Node::compact(Revision retained) {
  if (store() == nullptr) return;
  const auto task = [](ProcessPtr p, Revision to) -> Task<void> {
    (void)co_await p->store->compact(to);
  };
  const Revision to = store()->revision() - retained;
  if (to > 0) process_->tasks.spawn("compact", task(process_, to));
}

Task<void> Node::serve_commit(ProcessPtr p, std::vector<store::Op> ops, Reply reply) {
  Response response;
  response.results = co_await p->store->commit(std::move(ops));
  if (!p->liveness->alive) co_return;
  reply(std::move(response));
}

Task<void> Node::serve_read(ProcessPtr p, Range range, bool linearizable, Revision at,
                            Reply reply) {
  if (linearizable) {
    const auto reached = co_await p->store->barrier();
    if (!p->liveness->alive) co_return;
    if (!reached) {
      reply(failed(reached.error(), true));
      co_return;
    }
  }
  Response response;
  if (at == 0) {
    auto page = p->store->range(range);
    SKIFF_ASSERT(page.has_value(), "the newest state is always readable");
    response.page = std::move(*page);
  } else {
    auto page = co_await p->store->range_at(std::move(range), 0, at);
    if (!p->liveness->alive) co_return;
    if (!page) {
      reply(failed(page.error(), true));
      co_return;
    }
    response.page = std::move(*page);
  }
  reply(std::move(response));
}

void Node::push(const ProcessPtr& p, int client, const StreamPtr& stream, Stream::Message message) {
  if (stream->broken) return;
  ++stream->in_flight;
  const TimePoint at =
      std::max(stream->last_arrival, world_.clock.now() + net_.delay(host_, client));
  stream->last_arrival = at;
  const auto reset_connection = [stream] {
    stream->end_error = Error{Code::unavailable, "connection reset"};
    stream->changed.notify_all();
  };
  if (net_.cut(host_, client)) {
    stream->broken = true;
    return world_.after(1s, reset_connection);
  }
  world_.after(at - world_.clock.now(), [this, stream, client, reset_connection,
                                         liveness = p->liveness, message = std::move(message)] {
    --stream->in_flight;
    // Events in flight when the server crashed may be delivered; later ones are not.
    if (stream->end_error) return;
    if (!liveness->alive || net_.cut(host_, client)) return reset_connection();
    stream->arrived.push_back(message);
    stream->changed.notify_all();
  });
}

Task<void> Node::serve_bookmarks(ProcessPtr p, int client, std::weak_ptr<store::Watch> watch,
                                 StreamPtr stream) {
  const Duration interval = rng_.between(50ms, 2s);
  for (;;) {
    co_await clock.sleep_for(interval);
    const auto alive = watch.lock();
    if (!alive || stream->abandoned || stream->end_error) co_return;
    if (stream->arrived.size() + stream->in_flight >= kStreamWindow) continue;
    Stream::Message message;
    message.bookmark = alive->progress();
    if (config_.bug == InjectedBug::false_bookmark) message.bookmark += 3;
    push(p, client, stream, std::move(message));
  }
}

Task<void> Node::serve_watch(ProcessPtr p, int client, store::WatchOptions options,
                             StreamPtr stream) {
  inject_bug(config_.bug, options);
  stream->loaded = p->loaded;
  const auto end = [&](Error error) {
    stream->end_error = std::move(error);
    stream->changed.notify_all();
  };
  auto opened = p->store->watch(std::move(options));
  if (!opened) {
    end(opened.error());
    co_return;
  }
  const std::shared_ptr<store::Watch> watch = std::move(*opened);
  p->tasks.spawn("bookmarks", serve_bookmarks(p, client, watch, stream));
  // The stream's end is noticed when there is something to send: as with a real socket.
  try {
    for (;;) {
      while (stream->arrived.size() + stream->in_flight >= kStreamWindow && !stream->abandoned &&
             !stream->end_error) {
        co_await stream->changed.wait();
      }
      auto events = co_await watch->next();
      if (stream->abandoned || stream->end_error || !p->liveness->alive) co_return;
      if (!events) {
        // The error is delivered after the events in flight.
        const Error reason = events.error();
        const Duration wait = std::max(stream->last_arrival - world_.clock.now(), Duration{});
        co_await world_.sleep(wait + 1ms);
        end(reason);
        co_return;
      }
      Stream::Message message;
      message.events = std::move(*events);
      push(p, client, stream, std::move(message));
    }
  } catch (...) {
    end({Code::unavailable, "connection reset"});
    throw;
  }
}

}  // namespace skiff::sim
