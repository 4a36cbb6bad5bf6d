#include "handlers/watch_stream.hpp"

#include <array>

#include "common/status.hpp"
#include "handlers/encoding.hpp"
#include "handlers/future_revision.hpp"
#include "request/context.hpp"
#include "serializer/protobuf.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/http/channels.hpp"
#include "skiff/lib/http/query_flag.hpp"
#include "skiff/lib/http/websocket.hpp"
#include "skiff/storage/store/watches.hpp"

namespace skiff::apiserver {
namespace {

using registry::WatchEvent;

constexpr Duration kMaxWatchDuration = std::chrono::hours(24);
// A watch batches events only while there is less than one per kBusyEventInterval.
constexpr Duration kInitialBatchDelay = std::chrono::milliseconds(1);
constexpr Duration kBusyEventInterval = std::chrono::milliseconds(1);
constexpr std::size_t kMinEventsForRate = 8;       // minimum sample for a rate estimate
constexpr std::size_t kMaxPartBytes = 512 * 1024;  // of objects encoded in one loop iteration
constexpr Duration kBusyPeriod = std::chrono::seconds(1);
constexpr Duration kMaxWithoutLeader = std::chrono::seconds(3);  // longer than an election
// As upstream, for the events that precede the removal of a CRD, such as its objects' deletions.
constexpr Duration kDrainAfterChange = std::chrono::seconds(1);

// Whether two states of a CRD differ in their spec.
bool has_other_spec(const store::ItemPtr& first, const store::ItemPtr& now) {
  if (!first || !now || first == now) return first != now;
  const api::ObjectPtr a = api::Object::wrap(nullptr, first->value);
  const api::ObjectPtr b = api::Object::wrap(nullptr, now->value);
  return a->uid() != b->uid() || a->generation() != b->generation();
}

// The WebSocket transport of a watch, which the fabric8 Java client and browsers use. Each event is
// one message: text for JSON, and binary for protobuf. Use only on the event loop.

class WatchSocket {
 public:
  // Completes the handshake. Fails with bad_request, without responding, if it is invalid.
  // `exchange` outlives the result.
  static Task<Result<std::unique_ptr<WatchSocket>>> accept(Env env, Context* c,
                                                           http::Exchange* exchange,
                                                           Encoding encoding);
  WatchSocket(Clock& clock, std::unique_ptr<http::WebSocket> socket, Encoding encoding)
      : clock_(clock), socket_(std::move(socket)), encoding_(encoding) {}

  // Sends one event, given as it would appear in a response body. Fails, and closes the connection,
  // if the client does not read it in time.
  Task<Result<void>> write(http::Buffers event);
  // Answers pings and discards messages until the connection is closed.
  Task<void> wait_for_close();
  // Performs the closing handshake.
  Task<void> close() { return socket_->close(); }

 private:
  Clock& clock_;
  std::unique_ptr<http::WebSocket> socket_;
  Encoding encoding_;
};

Task<Result<std::unique_ptr<WatchSocket>>> WatchSocket::accept(Env env, Context* c,
                                                               http::Exchange* exchange,
                                                               Encoding encoding) {
  // As upstream, any origin is accepted, but there must be one.
  if (c->request.headers.get("Origin").empty())
    co_return Error{Code::forbidden, "a watch over WebSocket needs an Origin header"};
  // A watch has no subprotocol of its own. A client that sends its token as one must offer another
  // for the server to confirm.
  const auto offers = http::offers_of(c->request.headers, "Sec-WebSocket-Protocol");
  if (offers.size() > 1) {
    co_return bad_request("a watch accepts only one WebSocket subprotocol besides the token");
  }
  const std::string protocol = offers.empty() ? "" : offers.front();
  SKIFF_CO_TRY(auto socket, co_await http::WebSocket::accept(env, c->request, exchange, protocol));
  http::Response switched;
  switched.status = 101;
  finish_response(*c, switched);  // logs the request
  co_return std::make_unique<WatchSocket>(*env.clock, std::move(socket), encoding);
}

Task<Result<void>> WatchSocket::write(http::Buffers event) {
  constexpr std::size_t kLengthPrefixBytes = 4;
  const bool text = encoding_ != Encoding::protobuf;
  if (!text) event = {http::Buffer(http::join(event).substr(kLengthPrefixBytes))};
  // The HTTP server does not limit the time of a write to an upgraded connection.
  const Result<void> written =
      co_await with_timeout(clock_, http::Limits().write_stall, "sending a watch event",
                            socket_->write(std::move(event), text));
  if (!written) socket_->abort();
  co_return written;
}

Task<void> WatchSocket::wait_for_close() {
  std::array<char, 128> ignored{};
  for (bool open = true; open;) {
    const auto piece = co_await socket_->read_some(ignored);
    open = piece.has_value();
  }
}

std::string_view event_prefix(WatchEvent::Type type) {
  switch (type) {
    case WatchEvent::Type::added:
      return R"({"type":"ADDED","object":)";
    case WatchEvent::Type::modified:
      return R"({"type":"MODIFIED","object":)";
    case WatchEvent::Type::deleted:
      return R"({"type":"DELETED","object":)";
    case WatchEvent::Type::bookmark:
      return R"({"type":"BOOKMARK","object":)";
  }
  return {};
}

// Returns the name of the event type, such as "ADDED".
std::string_view name_of(WatchEvent::Type type) {
  constexpr std::size_t kPrefixLength = sizeof(R"({"type":")") - 1;
  const std::string_view text = event_prefix(type).substr(kPrefixLength);
  return text.substr(0, text.find('"'));
}

http::Buffers error_event(const Form& form, const Error& error) {
  if (form.encoding != Encoding::protobuf) {
    return {http::Buffer(R"({"type":"ERROR","object":)" + status_json(error) + "}\n")};
  }
  return protobuf::write_event("ERROR", encode_as(form, {http::Buffer(status_json(error))}));
}

}  // namespace

// One client's watch: one task sends events, and another handles bookmarks and termination.
class WatchSession {
 public:
  // `socket` is null if the events go to the response body.
  WatchSession(const Env& env, http::Exchange& exchange, std::unique_ptr<WatchSocket> socket,
               Result<std::unique_ptr<registry::Watcher>> watcher, const ResponseFormat& format,
               Duration bookmark_interval, TimePoint end, WatchThrottle& throttle,
               EventCache& protobuf_events, Pacer& pacer)
      : clock_(*env.clock),
        exchange_(exchange),
        socket_(std::move(socket)),
        watcher_(watcher ? std::move(*watcher) : nullptr),
        expired_(watcher ? nullptr : std::make_unique<Error>(watcher.error())),
        response_format_(format),
        bookmark_interval_(bookmark_interval),
        end_(end),
        write_mutex_(env.executor),
        throttle_(throttle),
        protobuf_events_(protobuf_events),
        pacer_(pacer),
        jitter_(static_cast<std::uint32_t>(env.random->below(512))) {}

  ~WatchSession() {
    if (sessions_) sessions_->erase(this);
  }

  // Keeps this in `sessions` while it exists, and enables stop(). Call before run().
  void register_in(std::unordered_set<WatchSession*>& sessions, const Executor& executor) {
    stopped_ = std::make_unique<Signal>(executor);
    sessions_ = &sessions;
    sessions.insert(this);
  }
  // Ends the watch as its timeout would, so that the client resumes without listing again.
  void stop() {
    end_ = clock_.now();
    stopped_->notify_all();
  }

  // Calls stop() once `custom` is no longer served, or its CRD's spec changes. Call before run().
  void follow_definition(registry::Registry& registry, api::ResourcePtr custom,
                         const Executor& executor) {
    if (!stopped_) stopped_ = std::make_unique<Signal>(executor);
    registry_ = &registry;
    custom_ = std::move(custom);
  }

  Task<void> run() {
    Task<void> sending = custom_ ? race(send_all(), stop_when_redefined()) : send_all();
    return socket_ ? race(socket_->wait_for_close(), std::move(sending)) : std::move(sending);
  }

 private:
  // Runs until it is cancelled.
  Task<void> stop_when_redefined() {
    const api::Resource& r = *custom_;
    store::KeyWatch definition(clock_, registry_->store(),
                               fmt::format("{}{}.{}", registry::kCrdKeys, r.plural, r.group));
    registry::Catalog& catalog = registry_->catalog();
    const store::ItemPtr first = catalog.definition_of(r);
    for (;;) {
      if (!catalog.find(r.group, r.version, r.plural) ||
          has_other_spec(first, catalog.definition_of(r))) {
        co_await clock_.sleep_for(kDrainAfterChange);
        stop();
      }
      co_await definition.changed();
    }
  }

  Task<void> send_all() {
    if (expired_) {
      co_await write(error_event(response_format_.form, *expired_));
    } else {
      co_await race(send_events(), send_bookmarks_until_end());
    }
    // A cancelled write has cut off the stream in the middle of an event.
    if (write_incomplete_ && !socket_) exchange_.abort();
    if (!write_incomplete_ && socket_) co_await socket_->close();
  }

  Task<Result<void>> send(http::Buffers&& part) {
    return socket_ ? socket_->write(std::move(part)) : exchange_.write(std::move(part));
  }

  Task<bool> write(http::Buffers part) {
    Mutex::Lock lock = write_mutex_.try_lock();  // saves a coroutine frame for each event
    if (!lock) lock = co_await write_mutex_.lock();
    if (ending_) co_return false;
    write_incomplete_ = true;
    const Result<void> sent = co_await send(std::move(part));
    write_incomplete_ = false;
    co_return sent.has_value();
  }

  void append(http::Buffers& out, const WatchEvent& event) {
    const Form& form = response_format_.form;
    if (form.encoding == Encoding::protobuf) {
      const auto make = [&] {
        const http::Buffers object = encode_event_object(response_format_, event, false);
        return protobuf::write_event(name_of(event.type), object);
      };
      if (form.shape == Shape::object)
        return protobuf_events_.append(out, event.item, event.type, make);
      std::ranges::move(make(), std::back_inserter(out));
      return;
    }
    out.push_back(http::Buffer::literal(event_prefix(event.type)));
    for (http::Buffer& piece : encode_event_object(response_format_, event, first_)) {
      out.push_back(std::move(piece));
    }
    out.push_back(http::Buffer::literal("}\n"));
    if (event.type != WatchEvent::Type::bookmark) first_ = false;
  }

  // Plain JSON shares the stored bytes, and small protobuf events are encoded once for all watches.
  std::size_t encoding_work(const WatchEvent& event) const {
    const Form& form = response_format_.form;
    const std::size_t bytes = event.item->value.size();
    const bool shared = form.encoding == Encoding::json || bytes < Pacer::kMinWork;
    return form.shape == Shape::object && shared ? 0 : bytes;
  }

  Task<void> send_events() {
    while (true) {
      Result<std::vector<WatchEvent>> events = co_await watcher_->next();
      if (!events) {
        co_await write(error_event(response_format_.form, events.error()));
        co_return;
      }
      http::Buffers part;
      response_format_.now = clock_.wall();
      part.reserve(events->size() * 3);
      std::size_t bytes = 0, work = 0;
      std::optional<TimePoint> first_part_sent;
      for (WatchEvent& e : *events) {
        if (!e.is_paced || first_part_sent) work += encoding_work(e);
        if (work >= Pacer::kMinWork) {
          unsent_ = true;
          co_await pacer_.take_turn(std::exchange(work, 0));
        }
        append(part, e);
        bytes += std::exchange(e.item, nullptr)->value.size();
        const bool last = &e == &events->back();
        if (!last && !socket_ && bytes < kMaxPartBytes) continue;
        unsent_ = !last;
        if (!co_await write(std::exchange(part, {}))) co_return;
        bytes = 0;
        if (last) break;
        // The rest may keep deleted objects in memory.
        if (!first_part_sent) first_part_sent = clock_.now();
        if (clock_.now() - *first_part_sent > http::kMaxReadTimeWhileLow &&
            memory_pressure() >= Pressure::high) {
          const Error slow{Code::expired, "the watch is read too slowly while memory is low"};
          co_await write(error_event(response_format_.form, slow));
          co_return;
        }
        co_await yield();
      }
      co_await wait_to_batch(events->size());
    }
  }

  // Batches events with a gradually growing delay. Busy watches are exempt, because large batches
  // would overwhelm the client and remove backpressure from writers. The delay has 25% jitter.
  Task<void> wait_to_batch(std::size_t just_sent) {
    const TimePoint now = clock_.now();
    const Duration limit = throttle_.sent(now, slice_);
    if (just_sent >= kMinEventsForRate &&
        static_cast<int>(just_sent) * kBusyEventInterval > batch_delay_)
      busy_until_ = now + kBusyPeriod;
    if (limit == Duration::zero() || now < busy_until_) {
      batch_delay_ = Duration::zero();
      co_return;
    }
    batch_delay_ = std::min(limit, std::max(kInitialBatchDelay, 2 * batch_delay_));
    co_await clock_.sleep_for(batch_delay_ * (768 + jitter_) / 1024);
  }

  Task<void> send_bookmarks_until_end() {
    while (true) {
      const TimePoint next = std::min(end_, clock_.now() + bookmark_interval_);
      if (stopped_) {
        co_await race(clock_.sleep_until(next), stopped_->wait());
      } else {
        co_await clock_.sleep_until(next);
      }
      const bool expired = clock_.now() >= end_;
      // Bookmarks are unnecessary while events are being sent.
      if (!write_mutex_.locked() && !unsent_) {
        if (const registry::ItemPtr bookmark_item = watcher_->bookmark()) {
          http::Buffers part;
          append(part, {WatchEvent::Type::bookmark, bookmark_item});
          if (!co_await write(std::move(part))) co_return;
        }
      }
      if (!expired) continue;
      ending_ = true;
      const Mutex::Lock lock = co_await write_mutex_.lock();  // waits for a write in progress
      co_return;
    }
  }

  Clock& clock_;
  http::Exchange& exchange_;
  std::unique_ptr<WatchSocket> socket_;
  std::unique_ptr<registry::Watcher> watcher_;
  std::unique_ptr<Error> expired_;  // instead of `watcher_`; clients expect it as an event
  ResponseFormat response_format_;
  Duration bookmark_interval_;
  TimePoint end_;
  Mutex write_mutex_;
  std::unique_ptr<Signal> stopped_;  // see register_in()
  std::unordered_set<WatchSession*>* sessions_ = nullptr;
  registry::Registry* registry_ = nullptr;  // see follow_definition()
  api::ResourcePtr custom_;
  WatchThrottle& throttle_;
  EventCache& protobuf_events_;
  Pacer& pacer_;
  Duration batch_delay_{};
  TimePoint busy_until_{};
  std::uint32_t slice_ = 0;   // see WatchThrottle::sent()
  std::uint32_t jitter_ = 0;  // below 512
  bool write_incomplete_ = false;
  bool unsent_ = false;  // events were taken from the watcher that a bookmark must not overtake
  bool ending_ = false;  // no more writes begin, or a busy watch would never time out
  bool first_ = true;
};

namespace {

Task<void> wait_for_leader(store::Store* store) {
  while (store->leader_role() == store::LeaderRole::none) co_await store->leader_changed();
}

struct WatchRequest {
  registry::ListOptions options;
  Duration timeout;
};

Result<WatchRequest> parse_options(const Context& c, Duration default_timeout, Random& random) {
  const http::Query& q = c.request.query;
  WatchRequest w;
  w.options.resource_version = q.get("resourceVersion");
  w.options.resource_version_match = q.get("resourceVersionMatch");
  w.options.label_selector = q.get("labelSelector");
  w.options.field_selector = q.get("fieldSelector");
  w.options.continue_token = q.get("continue");
  if (!c.info.name.empty()) {  // /api/v1/watch/.../NAME
    // The authorized name is escaped and comes first, so that no other text can alter its term.
    api::FieldSelector named;
    named.add({"metadata.name", true, c.info.name});
    std::string term = named.to_string();
    if (!w.options.field_selector.empty()) term += ',';
    w.options.field_selector.insert(0, term);
  }
  w.options.bookmarks = http::is_on(q, "allowWatchBookmarks");
  if (q.has("sendInitialEvents"))
    w.options.send_initial_events = http::is_on(q, "sendInitialEvents");
  // Add jitter, so that watches started together do not reconnect together.
  const auto spread = static_cast<std::uint64_t>(std::max<Duration>(default_timeout, 1ns).count());
  w.timeout = default_timeout + Duration(static_cast<std::int64_t>(random.below(spread)));
  SKIFF_TRY(const auto seconds, integer_parameter(q, "timeoutSeconds"));
  if (seconds > 0) w.timeout = std::min<Duration>(clamped_seconds(*seconds), kMaxWatchDuration);
  return w;
}

}  // namespace

Task<Result<std::shared_ptr<WatchSession>>> WatchHandler::begin(Context* c,
                                                                http::Exchange* exchange) {
  if (!c->resource->allows(api::kWatch)) co_return method_not_allowed();
  SKIFF_CO_TRY(ResponseFormat format, response_format(*c, env_.clock->wall()));
  const bool protobuf = format.form.encoding == Encoding::protobuf;
  if (format.form.encoding == Encoding::yaml) {
    co_return Error{Code::not_acceptable,
                    "only the following media types are accepted for watches: application/json, "
                    "application/vnd.kubernetes.protobuf"};
  }
  SKIFF_CO_TRY(const WatchRequest request, parse_options(*c, default_timeout_, *env_.random));
  const bool requires_leader = registry_.store().may_lag() && !allows_stale(c->request);
  if (requires_leader && registry_.store().leader_role() == store::LeaderRole::none) {
    SKIFF_CO_CHECK(co_await registry_.catch_up());
  }
  if (request.options.send_initial_events == true)
    co_await wait_for_revision(env_.clock, &registry_.store(), request.options.resource_version);
  const TimePoint end = env_.clock->now() + request.timeout;
  registry::Target target = target_of(*c);
  target.name.clear();
  const auto detail = target.resource->custom ? store::Detail::whole : format.detail();
  Result<void> allowed;
  if (const store::Revision past = registry::watch_revision(request.options)) {
    allowed = co_await history_access_.check_watch(c, past);
  } else if (auto range = registry::initial_range(target, request.options)) {
    co_await registry_.store().page_in(std::move(*range), 0, detail);
  }
  auto watcher = allowed ? registry_.watch(target, request.options, detail) : allowed.error();
  // A resourceVersion that is too old or too new is reported as an event.
  if (!watcher && watcher.error().code != Code::expired && watcher.error().code != Code::timeout)
    co_return watcher.error();
  std::unique_ptr<WatchSocket> socket;
  if (http::is_websocket_request(c->request)) {
    SKIFF_CO_TRY(socket, co_await WatchSocket::accept(env_, c, exchange, format.form.encoding));
  } else {
    http::Response head = http::Response::make(
        200, protobuf ? "application/vnd.kubernetes.protobuf;stream=watch" : "application/json",
        {});
    head.compressible = false;
    finish_response(*c, head);
    SKIFF_CO_CHECK(co_await exchange->start(std::move(head)));
  }
  auto session = std::make_shared<WatchSession>(env_, *exchange, std::move(socket),
                                                std::move(watcher), format, bookmark_interval_, end,
                                                throttle_, protobuf_events_, registry_.pacer());
  if (requires_leader) session->register_in(requiring_leader_, env_.executor);
  if (c->resource->custom) session->follow_definition(registry_, c->resource, env_.executor);
  co_return session;
}

Task<void> WatchHandler::end_watches_without_leader() {
  store::Store& store = registry_.store();
  for (;;) {
    while (store.leader_role() != store::LeaderRole::none) co_await store.leader_changed();
    co_await race(env_.clock->sleep_for(kMaxWithoutLeader), wait_for_leader(&store));
    if (store.leader_role() != store::LeaderRole::none) continue;
    for (WatchSession* session : requiring_leader_) session->stop();
  }
}

Task<void> WatchHandler::run(WatchSession* session) { return session->run(); }

}  // namespace skiff::apiserver
