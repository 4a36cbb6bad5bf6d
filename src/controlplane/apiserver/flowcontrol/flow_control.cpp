#include "flowcontrol/flow_control.hpp"
#include "skiff/api/editors/flowcontrol.hpp"

#include <algorithm>
#include <cmath>

#include "skiff/api/mandatory_flow_control.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;

constexpr const char* kFlowControlPrefix = "/flowcontrol.apiserver.k8s.io/";
constexpr std::string_view kSchemas = "/flowcontrol.apiserver.k8s.io/flowschemas/";
constexpr const char* kCatchAll = "catch-all";
constexpr std::size_t kBytesPerSeat = 100'000;
constexpr int kMaxSeats = 10;
// An event loop iteration that takes longer than this indicates overload.
constexpr Duration kSlowIteration = 10ms;
constexpr int kStartsPerLatencyCheck = 16;  // requests
constexpr int kMaxAllowance = 1 << 12;      // at this size, the allowance is lifted
constexpr std::string_view kCriticalLevels[] = {"system", "node-high", "leader-election"};
constexpr int kMinCriticalStarts = 32;

int seats_for(const PriorityLevel& level, std::size_t wanted) {
  const int seats = static_cast<int>(std::min<std::size_t>(wanted, kMaxSeats));
  return std::clamp(seats, 1, std::max(level.nominal / 6, 1));
}

int percent(int total, int percent) {
  return static_cast<int>(std::lround(static_cast<double>(total) * percent / 100));
}

}  // namespace

PriorityLevel PriorityLevel::parse(const Value& doc) {
  PriorityLevel out;
  const api::flowcontrolv1::PriorityLevelConfiguration object(doc);
  const auto spec = object.spec();
  const auto limited = spec.limited();
  out.name = object.name();
  out.uid = object.uid();
  if (std::ranges::count(kCriticalLevels, out.name) > 0) out.min_starts = kMinCriticalStarts;
  out.exempt = spec.type() == api::flowcontrolv1::PriorityLevelEnablement::kExempt;
  const auto shares =
      limited.has_nominal_concurrency_shares() ? limited.nominal_concurrency_shares() : 30;
  out.shares = static_cast<int>(out.exempt ? spec.exempt().nominal_concurrency_shares() : shares);
  out.lendable_percent =
      static_cast<int>(out.exempt ? spec.exempt().lendable_percent() : limited.lendable_percent());
  out.borrowing_percent = limited.has_borrowing_limit_percent()
                              ? static_cast<int>(limited.borrowing_limit_percent())
                              : -1;
  out.queues = limited.limit_response().type() == api::flowcontrolv1::LimitResponseType::kQueue;
  FairQueues::Shape shape;
  if (out.queues) {
    const auto queuing = limited.limit_response().queuing();
    const auto or_default = [](std::int64_t n, std::size_t otherwise) {
      return n > 0 ? static_cast<std::size_t>(n) : otherwise;
    };
    shape.queues = or_default(queuing.queues(), 64);
    shape.hand_size = or_default(queuing.hand_size(), 8);
    shape.length = or_default(queuing.queue_length_limit(), 50);
  }
  out.waiting = std::make_unique<FairQueues>(shape);
  return out;
}

void Seats::divide(int total, std::vector<PriorityLevel*> levels) {
  total_ = 0;
  reserved_ = 0;
  double shares = 0;
  for (const PriorityLevel* l : levels) shares += l->shares;
  for (PriorityLevel* l : levels) {
    l->nominal = shares == 0 ? 0 : static_cast<int>(std::ceil(total * l->shares / shares));
    l->guaranteed = l->nominal - percent(l->nominal, l->lendable_percent);
    l->max_seats = l->borrowing_percent < 0
                       ? l->nominal + total
                       : l->nominal + percent(l->nominal, l->borrowing_percent);
    l->configured = true;
    total_ += l->nominal;
    reserved_ += std::max(l->in_use, l->guaranteed);
  }
}

// A level without requests in flight may always start one, however many seats that needs.
bool Seats::available(const PriorityLevel& level, int seats) const {
  if (level.exempt || level.in_use == 0) return true;
  const int wanted = level.in_use + seats;
  if (wanted > level.max_seats) return false;
  const int others = reserved_ - std::max(level.in_use, level.guaranteed);
  return wanted <= level.guaranteed || others + wanted <= total_;
}

void Seats::take(PriorityLevel& level, int seats) {
  if (level.configured) reserved_ -= std::max(level.in_use, level.guaranteed);
  level.in_use += seats;
  if (level.configured) reserved_ += std::max(level.in_use, level.guaranteed);
}

void Seats::release(PriorityLevel& level, int seats) { take(level, -seats); }

// A queued request. Lives in the frame of enter().
struct FlowControl::Ticket : QueuedRequest {
  Ticket(Executor executor, const Schema* s, QueuedRequest request)
      : QueuedRequest(request), schema(s), dispatched(executor) {}
  Task<void> wait() {
    while (!admitted) co_await dispatched.wait();
  }
  const Schema* schema;
  Signal dispatched;
  bool admitted = false;          // has its seat
  bool seat_transferred = false;  // a Seat object now releases it
};

// Counts a queued request. If the wait is cancelled, dequeues it or releases its seat.
class FlowControl::WaitGuard {
 public:
  WaitGuard(FlowControl* self, Ticket* ticket) : self_(self), ticket_(ticket) {
    ++self_->waiting_;
    ticket_->schema->queued->add(1);
  }
  WaitGuard(const WaitGuard&) = delete;
  WaitGuard& operator=(const WaitGuard&) = delete;
  ~WaitGuard() {
    --self_->waiting_;
    ticket_->schema->queued->add(-1);
    if (!ticket_->admitted) {
      ticket_->schema->level->waiting->remove(ticket_);
    } else if (!ticket_->seat_transferred) {
      self_->leave(*ticket_->schema, ticket_->seats);
    }
  }

 private:
  FlowControl* self_;
  Ticket* ticket_;
};

FlowControl::FlowControl(Env env, registry::Registry& registry, Options options)
    : env_(env),
      options_(options),
      mirror_(registry.store(), kFlowControlPrefix),
      check_latency_(env.executor) {}

FlowControl::~FlowControl() = default;

void FlowControl::apply(const store::Item& item, bool erased) {
  stale_ = true;
  documents_.erase(item.key);
  if (erased) return;
  auto parsed = registry::parse_item(item);
  if (parsed) documents_.emplace(item.key, std::move(*parsed));
}

// Existing priority levels keep their seats and queued requests.
void FlowControl::rebuild() {
  stale_ = false;
  std::map<std::string, std::shared_ptr<PriorityLevel>, std::less<>> levels;
  const auto add = [&](PriorityLevel&& level) {
    const std::string name = level.name;
    const auto before = levels_.find(name);
    std::shared_ptr<PriorityLevel> existing = before == levels_.end() ? nullptr : before->second;
    if (!existing) {
      levels.emplace(name, std::make_shared<PriorityLevel>(std::move(level)));
      return;
    }
    const bool same_queues = existing->waiting->shape() == level.waiting->shape();
    if (same_queues || !existing->waiting->empty()) level.waiting = std::move(existing->waiting);
    level.in_use = existing->in_use;
    level.virtual_time = existing->virtual_time;
    *existing = std::move(level);
    levels.emplace(name, std::move(existing));
  };
  std::vector<FlowSchema> schemas;
  for (const auto& [key, doc] : documents_) {
    if (key.starts_with(kSchemas)) {
      schemas.push_back(FlowSchema::parse(doc));
    } else {
      add(PriorityLevel::parse(doc));
    }
  }
  // The catch-all level always exists, even before the defaults are written.
  if (!levels.contains(kCatchAll)) {
    using namespace api::flowcontrolv1;
    const api::SpecsByName specs = api::mandatory_priority_level_specs();
    api::Document<PriorityLevelConfiguration> level;
    level.edit().set_spec(PriorityLevelConfigurationSpec(specs.at(kCatchAll)));
    level.edit().metadata().set_name(kCatchAll);
    add(PriorityLevel::parse(level->json()));
  }
  std::vector<PriorityLevel*> all;
  for (const auto& [name, level] : levels) all.push_back(level.get());
  seats_.divide(options_.seats, all);
  std::swap(levels_, levels);
  for (const auto& [name, level] : levels) {
    if (levels_.contains(name)) continue;
    level->configured = false;
    while (!level->waiting->empty()) admit(*level);  // they would never be dispatched otherwise
  }
  std::sort(schemas.begin(), schemas.end(), [](const FlowSchema& a, const FlowSchema& b) {
    return a.precedence == b.precedence ? a.name < b.name : a.precedence < b.precedence;
  });
  FlowSchema catch_all;
  catch_all.name = catch_all.level = kCatchAll;
  schemas.push_back(std::move(catch_all));
  schemas_.clear();
  for (FlowSchema& rules : schemas) {
    // Those whose level does not exist match nothing.
    if (levels_.contains(rules.level)) schemas_.push_back(make_schema(std::move(rules)));
  }
  for (const PriorityLevel* l : all) {
    env_.metrics
        ->gauge("apiserver_flowcontrol_nominal_limit_seats",
                "Seats of a priority level before lending.", {"priority_level"}, {l->name})
        .set(l->nominal);
  }
}

FlowControl::SchemaPtr FlowControl::make_schema(FlowSchema rules) const {
  auto schema = std::make_shared<Schema>();
  schema->level = levels_.find(rules.level)->second;
  schema->rules = std::move(rules);
  const std::vector<std::string> names{"priority_level", "flow_schema"};
  const metrics::LabelValues values{schema->rules.level, schema->rules.name};
  schema->dispatched = &env_.metrics->counter(
      "apiserver_flowcontrol_dispatched_requests_total",
      "Number of requests dispatched by API Priority and Fairness.", names, values);
  schema->executing =
      &env_.metrics->gauge("apiserver_flowcontrol_current_executing_requests",
                           "Number of requests currently executing.", names, values);
  schema->queued = &env_.metrics->gauge("apiserver_flowcontrol_current_inqueue_requests",
                                        "Number of requests currently queued.", names, values);
  return schema;
}

void FlowControl::refresh() {
  const auto clear = [&] {
    documents_.clear();
    stale_ = true;
  };
  mirror_.catch_up(clear, [&](const store::Item& item, bool erased) { apply(item, erased); });
  if (stale_) rebuild();
}

FlowControl::SchemaPtr FlowControl::classify(const registry::User& user, const RequestInfo& info) {
  refresh();
  const auto fits = [&](const SchemaPtr& s) { return s->rules.matches(user, info); };
  const auto at = std::find_if(schemas_.begin(), schemas_.end(), fits);
  return at == schemas_.end() ? schemas_.back() : *at;
}

void FlowControl::begin(const Schema& schema, int seats) {
  seats_.take(*schema.level, seats);
  ++schema.level->started;
  if (++started_ == kStartsPerLatencyCheck) check_latency_.notify_all();
  schema.dispatched->add();
  schema.executing->add(1);
}

bool FlowControl::may_start(const PriorityLevel& level) const {
  return !level.queues || allowance_ == 0 || started_ < allowance_ ||
         level.started < level.min_starts;
}

FlowControl::Seat FlowControl::try_enter(const SchemaPtr& schema, int seats) {
  PriorityLevel& level = *schema->level;
  if (!level.exempt) {
    if (!may_start(level) || !level.waiting->empty() || !seats_.available(level, seats)) return {};
  }
  begin(*schema, seats);
  return Seat(this, schema, seats);
}

Error FlowControl::reject(const Schema& schema, std::string_view reason) {
  env_.metrics
      ->counter("apiserver_flowcontrol_rejected_requests_total",
                "Number of requests rejected by API Priority and Fairness.",
                {"priority_level", "flow_schema", "reason"},
                {schema.level->name, schema.rules.name, std::string(reason)})
      .add();
  auto details = std::make_shared<ErrorDetails>();
  details->retry_after_seconds = 1;
  return {Code::too_many_requests, "Too many requests, please try again later.", details};
}

bool FlowControl::enqueue(Ticket& ticket, bool force) {
  PriorityLevel& level = *ticket.schema->level;
  if (!level.waiting->push(&ticket, force)) return false;
  if (level.waiting->size() == 1) level.virtual_time = std::max(level.virtual_time, virtual_time_);
  return true;
}

Task<Result<FlowControl::Seat>> FlowControl::enter(SchemaPtr schema, std::uint64_t flow,
                                                   int seats) {
  const std::shared_ptr<PriorityLevel> level = schema->level;
  if (!level->queues) co_return reject(*schema, "concurrency-limit");
  Ticket ticket(env_.executor, schema.get(), {flow, seats});
  // The queue length applies only while the level has no seat, because a wait for the event loop is
  // short.
  const bool has_seat = seats_.available(*level, seats);
  if (!enqueue(ticket, has_seat)) co_return reject(*schema, "queue-full");
  const WaitGuard guard(this, &ticket);
  co_await race(ticket.wait(), env_.clock->sleep_for(options_.wait_timeout));
  if (!ticket.admitted) co_return reject(*schema, "time-out");
  ticket.seat_transferred = true;
  co_return Seat(this, schema, seats);
}

Task<FlowControl::Seat> FlowControl::enter_in_process(const registry::User* user, RequestInfo info,
                                                      std::size_t objects) {
  const SchemaPtr schema = classify(*user, info);
  if (schema->level->exempt || !schema->level->queues) co_return Seat();
  const int seats = seats_for(*schema->level, objects);
  if (Seat seat = try_enter(schema, seats)) co_return seat;
  Ticket ticket(env_.executor, schema.get(), {schema->rules.flow_of(*user, info), seats});
  enqueue(ticket, true);
  const WaitGuard guard(this, &ticket);
  co_await ticket.wait();
  ticket.seat_transferred = true;
  co_return Seat(this, schema, seats);
}

void FlowControl::leave(const Schema& schema, int seats) {
  seats_.release(*schema.level, seats);
  schema.executing->add(-1);
  if (waiting_ != 0) dispatch();
}

// Returns the dispatchable priority level with the fewest dispatches relative to its shares.
PriorityLevel* FlowControl::next_level() {
  PriorityLevel* best = nullptr;
  for (const auto& [name, level] : levels_) {
    if (!may_start(*level)) continue;
    const QueuedRequest* next = level->waiting->next();
    if (!next || !seats_.available(*level, next->seats)) continue;
    if (!best || level->virtual_time < best->virtual_time) best = level.get();
  }
  return best;
}

void FlowControl::admit(PriorityLevel& level) {
  constexpr std::int64_t kTimePerSeat = 1'000'000;
  auto* ticket = static_cast<Ticket*>(level.waiting->next());
  level.waiting->pop();
  if (allowance_ == 0 || started_ < allowance_) {  // min_starts comes on top of the level's share
    virtual_time_ = level.virtual_time;
    level.virtual_time += kTimePerSeat * ticket->seats / std::max(level.shares, 1);
  }
  ticket->admitted = true;
  begin(*ticket->schema, ticket->seats);
  ticket->dispatched.notify_all();
}

void FlowControl::dispatch() {
  while (PriorityLevel* level = next_level()) admit(*level);
}

int FlowControl::seats_of_list(const Schema& schema, const std::string& resource) const {
  const auto at = list_bytes_.find(resource);
  return at == list_bytes_.end() ? 1 : seats_for(*schema.level, at->second / kBytesPerSeat);
}

void FlowControl::record_list(const std::string& resource, std::size_t bytes) {
  constexpr std::size_t kMaxResources = 4096;  // most are then those of deleted CRDs
  if (list_bytes_.size() >= kMaxResources) list_bytes_.clear();
  list_bytes_[resource] = bytes;
}

// An iteration is everything that runs while this task passes once through the loop's queue.
Task<void> FlowControl::pace() {
  for (;;) {
    while (allowance_ == 0 && started_ < kStartsPerLatencyCheck) co_await check_latency_.wait();
    started_ = 0;
    for (const auto& [name, level] : levels_) level->started = 0;
    dispatch();
    const TimePoint before = env_.clock->now();
    co_await yield();
    const Duration iteration = env_.clock->now() - before;
    if (iteration > kSlowIteration) {
      allowance_ = std::max(1, static_cast<int>(started_ * (kSlowIteration / 2) / iteration));
    } else {
      allowance_ = allowance_ >= kMaxAllowance ? 0 : allowance_ * 2;
    }
    if (allowance_ == 0) dispatch();
  }
}

}  // namespace skiff::apiserver
