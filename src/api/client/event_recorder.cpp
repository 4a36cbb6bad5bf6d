// Records Kubernetes Events (upstream: EventRecorder).

#include "skiff/api/client/reconcile.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/lru_map.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/shares.hpp"
#include "skiff/lib/base/shorten.hpp"
#include "wait.hpp"

namespace skiff::client {
namespace {

using api::corev1::Event;
using api::corev1::ObjectReference;

constexpr std::size_t kMaxPending = 1000;
constexpr std::size_t kMaxBatch = 256;
constexpr std::size_t kMaxMessageBytes = 11U << 10U;  // a probe's output has up to 10 KiB
constexpr Duration kBatchDelay = 20ms;  // events come in bursts: wait for the rest of the burst
constexpr int kMaxTries = 12;           // as upstream, and so is the delay
constexpr Duration kRetryDelay = 10s;
constexpr Duration kSimilarWindow = 10min;
constexpr std::size_t kMaxSimilar = 10;  // distinct messages before they are combined
constexpr double kSpamBurst = 25;
constexpr double kSpamRefillSeconds = 300;
constexpr Duration kIdleObject = 1h;  // after which its Events have expired, and its limit is reset
constexpr std::string_view kCombined = "(combined from similar events): ";

// One Event object, written or about to be.
struct Record {
  std::optional<api::Document<Event>> event;  // until it is written
  std::string name_suffix;
  WallTime first{};
  std::int64_t count = 0;
  bool created = false;
  bool pending = false;
  int failed_tries = 0;  // of the current write
  TimePoint last{};
  Shares::Lease queued;  // its place among the pending records
};
// A pending record is still written if the LRU cache drops it.
using RecordPtr = std::shared_ptr<Record>;

struct AggregateRecord {
  std::set<std::size_t> messages;  // their hashes
  TimePoint last{};
};

struct Bucket {
  double tokens = kSpamBurst;
  TimePoint last{};
};

// The size of each LRU cache. An Event takes at most 4 KiB in the three, in each busy component.
std::size_t max_records() { return memory_share(Use::recent_events) / 4096; }

std::string nanos_hex(WallTime t) {
  const auto nanos = std::chrono::duration_cast<std::chrono::nanoseconds>(t.time_since_epoch());
  return fmt::format("{:x}", nanos.count());
}

// Counts the try. Upstream repeats a write that did not reach the server. A client in the server's
// own process gets the same codes while the store has no leader.
bool needs_retry(Record& record, const Result<ObjectPtr>& result) {
  const bool unanswered =
      !result && (result.error().code == Code::unavailable || result.error().code == Code::timeout);
  if (unanswered && ++record.failed_tries < kMaxTries) return true;
  record.failed_tries = 0;
  return false;
}

// Builds the reference for Event.involvedObject.
api::Document<ObjectReference> reference_to(api::metav1::PartialObjectMetadata object,
                                            std::string_view field_path) {
  api::Document<ObjectReference> ref;
  ref.edit()
      .set_kind(api::omit_empty(object.kind()))
      .set_namespace(api::omit_empty(object.ns()))
      .set_name(object.name())
      .set_uid(api::omit_empty(object.uid()))
      .set_api_version(api::omit_empty(object.api_version()))
      .set_resource_version(api::omit_empty(object.resource_version()))
      .set_field_path(api::omit_empty(field_path));
  return ref;
}

}  // namespace

struct EventRecorder::State {
  State(Env e, Client& c, std::string comp, std::string h)
      : env(e), client(&c), component(std::move(comp)), host(std::move(h)), changed(e.executor) {}

  Env env;
  Client* client;
  std::string component;
  std::string host;
  ChangeCounter changed;
  LruMap<RecordPtr> records{max_records()};
  std::deque<RecordPtr> pending;
  Shares pending_shares{kMaxPending, Shares::WhenLargest::refuse};  // by namespace
  LruMap<AggregateRecord> similar{max_records()};
  LruMap<Bucket> buckets{max_records()};
  std::uint64_t sequence = 0;
  TimePoint last_sweep{};

  bool throttle(const std::string& object_key);
  bool combine(const std::string& similar_key, std::size_t message_hash);
  void sweep();
  void enqueue(const RecordPtr& record);
  api::Document<Event> make(const Record& record, api::Document<ObjectReference> involved,
                            std::string_view type, std::string_view reason,
                            std::string message) const;
  void record(const Value& object, std::string_view type, std::string_view reason,
              std::string message, std::string_view field_path);
  Write write_for(const Record& record) const;
  void finished(const RecordPtr& record, const Result<ObjectPtr>& result);
  Task<void> run();
};

// Upstream's spam filter: a token bucket per object and Event type.
bool EventRecorder::State::throttle(const std::string& object_key) {
  const TimePoint now = env.clock->now();
  Bucket& bucket = buckets[object_key];
  const double elapsed = std::chrono::duration<double>(now - bucket.last).count();
  bucket.tokens = std::min(kSpamBurst, bucket.tokens + elapsed / kSpamRefillSeconds);
  bucket.last = now;
  if (bucket.tokens < 1) return true;
  bucket.tokens -= 1;
  return false;
}

// Records a message. Returns true if there are so many similar events that it must be aggregated.
bool EventRecorder::State::combine(const std::string& similar_key, std::size_t message_hash) {
  const TimePoint now = env.clock->now();
  AggregateRecord& group = similar[similar_key];
  if (now - group.last > kSimilarWindow) group.messages.clear();
  group.last = now;
  if (group.messages.size() < kMaxSimilar) group.messages.insert(message_hash);
  return group.messages.size() >= kMaxSimilar && !group.messages.contains(message_hash);
}

// Removes expired entries, at most once a minute.
void EventRecorder::State::sweep() {
  const TimePoint now = env.clock->now();
  if (now - last_sweep < 1min) return;
  last_sweep = now;
  records.erase_if([&](const RecordPtr& record) {
    return !record->pending && now - record->last > kSimilarWindow;
  });
  similar.erase_if([&](const AggregateRecord& group) { return now - group.last > kSimilarWindow; });
  buckets.erase_if([&](const Bucket& bucket) {
    const double idle = std::chrono::duration<double>(now - bucket.last).count();
    return bucket.tokens + idle / kSpamRefillSeconds >= kSpamBurst ||
           now - bucket.last > kIdleObject;
  });
}

// When the queue is full, the namespace with the most pending Events loses one.
void EventRecorder::State::enqueue(const RecordPtr& record) {
  if (record->pending) return;
  record->queued = pending_shares.acquire((*record->event)->ns());
  if (!record->queued) return;
  record->queued.on_revoked([this, revoked = record.get()] {
    revoked->pending = false;
    std::erase_if(pending, [&](const RecordPtr& queued) { return queued.get() == revoked; });
  });
  record->pending = true;
  pending.push_back(record);
  changed.notify();
}

api::Document<Event> EventRecorder::State::make(const Record& record,
                                                api::Document<ObjectReference> involved,
                                                std::string_view type, std::string_view reason,
                                                std::string message) const {
  const auto& ns = involved->namespace_();
  api::Document<Event> event;
  const auto edit = event.edit();
  edit.metadata()
      .set_name(involved->name() + "." + record.name_suffix)
      .set_namespace(ns.empty() ? "default" : ns);
  edit.set_involved_object(std::move(involved)).set_reason(reason).set_message(std::move(message));
  edit.source().set_component(component).set_host(api::omit_empty(host));
  edit.set_type(type).set_reporting_component(component).set_reporting_instance(host);
  edit.set_first_timestamp(format_time(record.first));
  edit.set_last_timestamp(format_time(env.clock->wall())).set_count(record.count);
  return event;
}

void EventRecorder::State::record(const Value& object, std::string_view type,
                                  std::string_view reason, std::string message,
                                  std::string_view field_path) {
  sweep();
  auto involved = reference_to(api::metav1::PartialObjectMetadata(object), field_path);
  const std::string object_key = involved->api_version() + "\n" + involved->kind() + "\n" +
                                 involved->namespace_() + "\n" + involved->name() + "\n" +
                                 involved->uid();
  if (throttle(object_key + "\n" + std::string(type))) return;
  std::string key = object_key + "\n" + std::string(field_path) + "\n" + std::string(type) + "\n" +
                    std::string(reason);
  // Assigning a short string would keep the capacity of the long one.
  shorten(message, kMaxMessageBytes).swap(message);
  const std::size_t hash = std::hash<std::string>()(message);
  if (combine(key, hash)) {
    message.insert(0, kCombined);
  } else {
    key += "\n" + fmt::to_string(hash);
  }
  const TimePoint now = env.clock->now();
  RecordPtr record;
  if (const RecordPtr* known = records.find(key)) record = *known;
  if (!record || now - record->last > kSimilarWindow) {
    record = std::make_shared<Record>();
    record->first = env.clock->wall();
    record->name_suffix = nanos_hex(record->first + std::chrono::microseconds(sequence++ % 1000));
    records[key] = record;
  }
  ++record->count;
  record->last = now;
  record->event = make(*record, std::move(involved), type, reason, std::move(message));
  enqueue(record);
}

Write EventRecorder::State::write_for(const Record& record) const {
  const Event event = **record.event;
  Write write;
  write.ref = resources::kEvents.in(event.ns());
  if (!record.created) {
    write.object = event.json();
    return write;
  }
  write.type = Write::Type::patch;
  write.ref.name = event.name();
  api::edit<Event>(write.object)
      .set_count(event.count())
      .set_last_timestamp(event.last_timestamp())
      .set_message(event.message());
  return write;
}

void EventRecorder::State::finished(const RecordPtr& record, const Result<ObjectPtr>& result) {
  if (result || result.error().code == Code::already_exists) {
    record->created = true;
    return;
  }
  log::debug("client", "failed to record Event", {{"error", result.error()}});
  const bool expired_on_server = record->created && result.error().code == Code::not_found;
  record->created = false;
  if (!expired_on_server || record->pending) return;
  record->count = 1;
  if (const auto last = parse_time((*record->event)->last_timestamp())) record->first = *last;
  record->event->edit().set_count(1).set_first_timestamp(format_time(record->first));
  enqueue(record);
}

Task<void> EventRecorder::State::run() {
  for (;;) {
    while (pending.empty()) {
      sweep();
      if (records.empty() && buckets.empty()) {
        co_await changed.wait(changed.count());
      } else {
        co_await changed.wait_until(changed.count(), env.clock, env.clock->now() + kSimilarWindow);
      }
    }
    co_await env.clock->sleep_for(kBatchDelay);
    std::vector<RecordPtr> taken;
    std::vector<Write> writes;
    while (!pending.empty() && taken.size() < kMaxBatch) {
      taken.push_back(pending.front());
      pending.pop_front();
      taken.back()->queued = Shares::Lease();
      writes.push_back(write_for(*taken.back()));
    }
    // They stay marked as pending during the write. Comparing counts finds what recurred meanwhile.
    std::vector<std::int64_t> counts;
    for (const auto& record : taken) counts.push_back(record->count);
    const std::vector<Result<ObjectPtr>> results = co_await client->batch(std::move(writes));
    int most_tries = 0;
    for (std::size_t i = 0; i < taken.size() && i < results.size(); ++i) {
      taken[i]->pending = false;
      const bool retries = needs_retry(*taken[i], results[i]);
      if (!retries) finished(taken[i], results[i]);
      if (retries || taken[i]->count != counts[i]) enqueue(taken[i]);
      if (!taken[i]->pending) taken[i]->event.reset();
      most_tries = std::max(most_tries, taken[i]->failed_tries);
    }
    if (most_tries == 0) continue;
    // The first delay is random, so that the nodes do not all return at once.
    Duration delay = kRetryDelay;
    if (most_tries == 1) delay = std::chrono::milliseconds(env.random->below(kRetryDelay / 1ms));
    co_await env.clock->sleep_for(delay);
  }
}

EventRecorder::EventRecorder(Env env, Client& client, std::string component, std::string host)
    : state_(std::make_unique<State>(env, client, std::move(component), std::move(host))) {}
EventRecorder::~EventRecorder() = default;

void EventRecorder::start(TaskGroup& group) { group.spawn("event recorder", state_->run()); }

void EventRecorder::event(const api::Object& object, std::string_view type, std::string_view reason,
                          std::string message, std::string_view field_path) {
  state_->record(object.root(), type, reason, std::move(message), field_path);
}

void EventRecorder::event(const Value& object, std::string_view type, std::string_view reason,
                          std::string message, std::string_view field_path) {
  state_->record(object, type, reason, std::move(message), field_path);
}

}  // namespace skiff::client
