// Records Kubernetes Events (upstream: EventRecorder).
#include <boost/asio/this_coro.hpp>

#include "skiff/base/lru_map.hpp"
#include "skiff/base/shares.hpp"
#include "skiff/client/reconcile.hpp"
#include "wait.hpp"

namespace skiff::client {
namespace {

constexpr std::size_t kMaxRecords = 4096;  // remembered for counting, least recently used go first
constexpr std::size_t kMaxPending = 1000;
constexpr std::size_t kMaxBatch = 256;
constexpr Duration kBatchDelay = 20ms;  // events come in bursts: wait for the rest of the burst
constexpr Duration kSimilarWindow = 10min;
constexpr std::size_t kMaxSimilar = 10;  // distinct messages before they are combined
constexpr double kSpamBurst = 25;
constexpr double kSpamRefillSeconds = 300;
constexpr Duration kIdleObject = 1h;  // after which its Events have expired, and its limit is reset
constexpr std::string_view kCombined = "(combined from similar events): ";

// One Event object, written or about to be.
struct Record {
  Value event;
  std::int64_t count = 1;
  bool created = false;
  bool pending = false;
  TimePoint last{};
  Shares::Lease queued;  // its place among the pending records
};
// A pending record is still written if the LRU cache drops it.
using RecordPtr = std::shared_ptr<Record>;

struct AggregateRecord {
  std::set<std::string> messages;
  TimePoint last{};
};

struct Bucket {
  double tokens = kSpamBurst;
  TimePoint last{};
};

std::string nanos_hex(WallTime t) {
  char buffer[24];
  const auto nanos = std::chrono::duration_cast<std::chrono::nanoseconds>(t.time_since_epoch());
  std::snprintf(buffer, sizeof buffer, "%llx", static_cast<unsigned long long>(nanos.count()));
  return buffer;
}

// Builds the reference for Event.involvedObject.
Value reference_to(const Value& object, std::string_view field_path) {
  const Value& meta = object["metadata"];
  Value ref = Value::object({{"kind", object["kind"]}});
  if (!meta["namespace"].as_string().empty()) ref.set("namespace", meta["namespace"]);
  ref.set("name", meta["name"]);
  if (!meta["uid"].as_string().empty()) ref.set("uid", meta["uid"]);
  ref.set("apiVersion", object["apiVersion"]);
  if (!meta["resourceVersion"].as_string().empty()) {
    ref.set("resourceVersion", meta["resourceVersion"]);
  }
  if (!field_path.empty()) ref.set("fieldPath", field_path);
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
  LruMap<RecordPtr> records{kMaxRecords};
  std::deque<RecordPtr> pending;
  Shares pending_shares{kMaxPending, Shares::WhenLargest::refuse};  // by namespace
  LruMap<AggregateRecord> similar{kMaxRecords};
  LruMap<Bucket> buckets{kMaxRecords};
  std::uint64_t sequence = 0;
  TimePoint last_sweep{};

  bool is_rate_limited(const std::string& object_key);
  bool combine(const std::string& similar_key, const std::string& message);
  void sweep();
  void enqueue(const RecordPtr& record);
  Value make(Value involved, std::string_view type, std::string_view reason, std::string message);
  void record(const Value& object, std::string_view type, std::string_view reason,
              std::string message, std::string_view field_path);
  Write write_for(const Record& record) const;
  void finished(const RecordPtr& record, const Result<ObjectPtr>& result);
  Task<void> run();
};

// Upstream's spam filter: a token bucket per object and Event type.
bool EventRecorder::State::is_rate_limited(const std::string& object_key) {
  const TimePoint now = env.clock->now();
  Bucket& bucket = buckets[object_key];
  const double elapsed = std::chrono::duration<double>(now - bucket.last).count();
  bucket.tokens = std::min(kSpamBurst, bucket.tokens + elapsed / kSpamRefillSeconds);
  bucket.last = now;
  if (bucket.tokens < 1) return true;
  bucket.tokens -= 1;
  return false;
}

// Whether events that differ in their message only have become too many to keep apart.
bool EventRecorder::State::combine(const std::string& similar_key, const std::string& message) {
  const TimePoint now = env.clock->now();
  AggregateRecord& group = similar[similar_key];
  if (now - group.last > kSimilarWindow) group.messages.clear();
  group.last = now;
  if (group.messages.size() < kMaxSimilar) group.messages.insert(message);
  return group.messages.size() >= kMaxSimilar && !group.messages.contains(message);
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
  record->queued = pending_shares.acquire(api::ObjectView(record->event).ns());
  if (!record->queued) return;
  record->queued.on_revoked([this, revoked = record.get()] {
    revoked->pending = false;
    std::erase_if(pending, [&](const RecordPtr& queued) { return queued.get() == revoked; });
  });
  record->pending = true;
  pending.push_back(record);
  changed.notify();
}

Value EventRecorder::State::make(Value involved, std::string_view type, std::string_view reason,
                                 std::string message) {
  const WallTime now = env.clock->wall() + std::chrono::microseconds(sequence++ % 1000);
  const std::string ns = involved["namespace"].as_string();
  Value event = Value::object({{"apiVersion", "v1"}, {"kind", "Event"}});
  event.set("metadata",
            Value::object({{"name", involved["name"].as_string() + "." + nanos_hex(now)},
                           {"namespace", ns.empty() ? "default" : ns}}));
  event.set("involvedObject", std::move(involved));
  event.set("reason", reason);
  event.set("message", std::move(message));
  Value source = Value::object({{"component", component}});
  if (!host.empty()) source.set("host", host);
  event.set("source", std::move(source));
  event.set("type", type);
  event.set("reportingComponent", component);
  event.set("reportingInstance", host);
  return event;
}

void EventRecorder::State::record(const Value& object, std::string_view type,
                                  std::string_view reason, std::string message,
                                  std::string_view field_path) {
  sweep();
  Value involved = reference_to(object, field_path);
  const std::string object_key = involved["apiVersion"].as_string() + "\n" +
                                 involved["kind"].as_string() + "\n" +
                                 involved["namespace"].as_string() + "\n" +
                                 involved["name"].as_string() + "\n" + involved["uid"].as_string();
  if (is_rate_limited(object_key + "\n" + std::string(type))) return;
  std::string key = object_key + "\n" + std::string(field_path) + "\n" + std::string(type) + "\n" +
                    std::string(reason);
  if (combine(key, message)) {
    message.insert(0, kCombined);
  } else {
    key += "\n" + message;
  }
  const TimePoint now = env.clock->now();
  RecordPtr record;
  if (const RecordPtr* known = records.find(key)) record = *known;
  if (record && now - record->last <= kSimilarWindow) {
    ++record->count;
    record->event.set("message", std::move(message));
  } else {
    record = std::make_shared<Record>();
    record->event = make(std::move(involved), type, reason, std::move(message));
    record->event.set("firstTimestamp", format_time(env.clock->wall()));
    records[key] = record;
  }
  record->last = now;
  record->event.set("lastTimestamp", format_time(env.clock->wall()));
  record->event.set("count", record->count);
  enqueue(record);
}

Write EventRecorder::State::write_for(const Record& record) const {
  const Value& meta = record.event["metadata"];
  Write write;
  write.ref = resources::kEvents.in(meta["namespace"].as_string());
  if (!record.created) {
    write.object = record.event;
    return write;
  }
  write.type = Write::Type::patch;
  write.ref.name = meta["name"].as_string();
  for (const char* field : {"count", "lastTimestamp", "message"}) {
    write.object.set(field, record.event[field]);
  }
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
  record->event.set("count", 1);
  record->event.set("firstTimestamp", record->event["lastTimestamp"]);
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
    for (std::size_t i = 0; i < taken.size() && i < results.size(); ++i) {
      taken[i]->pending = false;
      finished(taken[i], results[i]);
      if (taken[i]->count != counts[i]) enqueue(taken[i]);
    }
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
