#include <fmt/format.h>

#include "client.hpp"

namespace skiff::sim {

using store::Event;
using store::Range;
using store::Revision;

Watcher::Watcher(ClientContext& context, int host)
    : context_(context),
      host_(host),
      rng_(context.world.rng("watcher" + std::to_string(host))),
      caller_(context, host),
      max_pending_(rng_.chance(0.3) ? 1 + rng_.below(40) : 10'000),
      slow_(rng_.chance(0.25)) {
  const std::vector<Range> ranges = {Range{},
                                     Range::prefix("hot/"),
                                     Range::prefix("cold/"),
                                     Range::key("hot/0"),
                                     Range::prefix("vol/"),
                                     Range{"cold/020", "cold/120"}};
  range_ = rng_.pick(ranges);
  if (rng_.chance(0.25)) attribute_ = {"owner", "n" + std::to_string(rng_.below(3))};
}

// Gets the watch's start revision from a list that is at least as new as every acknowledged write.
Task<bool> Watcher::list() {
  Node& node = *rng_.pick(context_.servers);
  const Checker::CallStart start{context_.checker.floor(), context_.world.now()};
  std::function<void(Node&, Reply)> request = [range = range_](Node& n, Reply reply) {
    n.read(range, true, 0, std::move(reply));
  };
  const auto response = co_await caller_.call(node, std::move(request));
  if (!response || response->error) co_return false;
  const store::Page& page = response->page;
  context_.checker.read({host_, node.host(), range_, page.revision, page.items, true}, start);
  context_.world.note("list", host_, page.revision, static_cast<std::int64_t>(page.items.size()));
  last_revision_ = page.revision;
  co_return true;
}

bool Watcher::handle(const Stream::Message& message) {
  for (const Event& event : message.events) {
    if (event.revision() <= last_revision_) {
      context_.world.violation(
          "watch-order", fmt::format("client {}: revision {} ({}) after everything up to {}", host_,
                                     event.revision(), event.item->key, last_revision_));
      return false;
    }
    last_revision_ = event.revision();
    segment_.events.push_back(event);
  }
  context_.world.count(Count::events, message.events.size());
  if (message.bookmark != 0 && message.bookmark < last_revision_) {
    context_.world.violation("bookmark", fmt::format("client {}: a bookmark at {} after {}", host_,
                                                     message.bookmark, last_revision_));
  }
  last_revision_ = std::max(last_revision_, message.bookmark);
  return true;
}

void Watcher::finish_segment() {
  segment_.until = last_revision_;
  if (segment_.client != 0 && segment_.until > segment_.after)
    context_.checker.watched(std::move(segment_));
  segment_ = {};
}

// Watches at one server until the stream breaks, or for a random time.
Task<void> Watcher::follow() {
  Node& node = *rng_.pick(context_.servers);
  const auto stream = std::make_shared<Stream>(context_.world.executor());
  store::WatchOptions options;
  options.range = range_;
  options.attribute = attribute_;
  options.after = last_revision_;
  options.max_pending = max_pending_;
  context_.world.note("watch", host_, last_revision_, node.host(), range_.begin);
  context_.world.count(Count::watches);
  segment_.client = host_;
  segment_.range = range_;
  segment_.attribute = attribute_;
  segment_.after = last_revision_;
  const bool sent = context_.net.message(host_, node.host(), [&node, stream, options, h = host_] {
    if (!stream->abandoned) node.watch(h, options, stream);
  });
  if (!sent) co_return;
  context_.world.after(rng_.between(1s, 30s), [stream] {
    stream->abandoned = true;
    stream->changed.notify_all();
  });
  while (!stream->abandoned) {
    if (!stream->arrived.empty()) {
      const auto message = std::move(stream->arrived.front());
      stream->arrived.pop_front();
      stream->changed.notify_all();
      segment_.loaded = stream->loaded;
      if (!handle(message)) break;
      if (slow_) co_await context_.world.sleep(rng_.between(10ms, 800ms));
      continue;
    }
    if (stream->end_error) break;
    co_await stream->changed.wait();
  }
  finish_segment();
  if (stream->end_error && stream->end_error->code == Code::expired) {
    context_.world.count(Count::expired);
    context_.world.note("expired", host_, last_revision_, node.host());
    last_revision_ = 0;
  }
  stream->abandoned = true;
  stream->changed.notify_all();
}

Task<void> Watcher::run() {
  while (!context_.stopping) {
    if (last_revision_ == 0) {
      const bool listed = co_await list();
      if (!listed) {
        co_await context_.world.sleep(rng_.between(100ms, 1s));
        continue;
      }
    }
    co_await follow();
    co_await context_.world.sleep(rng_.between(Duration{}, 300ms));
  }
}

void Watcher::end() { finish_segment(); }

}  // namespace skiff::sim
