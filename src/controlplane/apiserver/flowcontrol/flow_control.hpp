// API Priority and Fairness (APF, KEP-1040). FlowSchemas classify requests into priority levels,
// each with a share of the server's seats. Requests without a seat are queued fairly by flow, so
// one client cannot starve others.
//
// Two resources are shared. Seats limit the requests in flight, which wait for the disk or
// webhooks. Event loop time is limited too: when overload makes iterations long, only a limited
// number of requests start per iteration, chosen by the queues. The levels of nodes and of leader
// election may always start some, because a lease that expires under load causes more load.
//
// Without contention nothing waits, and a request costs only the FlowSchema match. Levels lend
// unused seats (lendablePercent, borrowingLimitPercent) on a per-request basis.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "flowcontrol/fair_queues.hpp"
#include "flowcontrol/flow_schema.hpp"
#include "skiff/storage/store/watches.hpp"

namespace skiff::apiserver {

struct PriorityLevel {
  std::string name;
  std::string uid;
  bool exempt = false;
  bool queues = false;  // if false, requests without a seat are rejected
  int shares = 0;
  int lendable_percent = 0;
  int borrowing_percent = -1;  // of its own seats; -1: no limit
  int min_starts = 0;          // requests per iteration, however slow it is
  // Limits in seats. The nominal limits of all levels add up to the server's total.
  int nominal = 0;
  int guaranteed = 0;  // never lent
  int max_seats = 0;   // including borrowed seats

  bool configured = false;  // false once deleted; kept until its last request ends
  int in_use = 0;
  int started = 0;  // requests since the last latency check
  std::int64_t virtual_time =
      0;  // share-weighted dispatches under contention; the lowest goes next
  std::unique_ptr<FairQueues> waiting;

  static PriorityLevel parse(const api::Value& doc);
};

// The seats of all levels together. Pure.
class Seats {
 public:
  // Divides `total` by the levels' shares. Seats that are in use stay taken.
  void divide(int total, std::vector<PriorityLevel*> levels);
  // Returns true if `level` can take `seats` more without using other levels' guaranteed seats.
  bool available(const PriorityLevel& level, int seats) const;
  void take(PriorityLevel& level, int seats);
  void release(PriorityLevel& level, int seats);

 private:
  int total_ = 0;
  int reserved_ = 0;  // sum over levels of max(in_use, guaranteed)
};

class FlowControl {
 public:
  struct Options {
    int seats = 600;
    Duration wait_timeout = std::chrono::seconds(15);  // maximum queue wait
  };
  FlowControl(Env env, registry::Registry& registry, Options options);
  ~FlowControl();

  // A request's classification, kept for its duration.
  struct Schema {
    FlowSchema rules;
    std::shared_ptr<PriorityLevel> level;
    metrics::Counter* dispatched = nullptr;
    metrics::Gauge* executing = nullptr;
    metrics::Gauge* queued = nullptr;
  };
  using SchemaPtr = std::shared_ptr<const Schema>;
  SchemaPtr classify(const registry::User& user, const RequestInfo& info);

  // Released on destruction.
  class Seat {
   public:
    Seat() = default;
    Seat(FlowControl* owner, SchemaPtr schema, int seats)
        : owner_(owner), schema_(std::move(schema)), seats_(seats) {}
    Seat(Seat&& other) noexcept
        : owner_(std::exchange(other.owner_, nullptr)),
          schema_(std::move(other.schema_)),
          seats_(other.seats_) {}
    Seat& operator=(Seat&& other) noexcept {
      std::swap(owner_, other.owner_);
      std::swap(schema_, other.schema_);
      std::swap(seats_, other.seats_);
      return *this;
    }
    ~Seat() {
      if (owner_) owner_->leave(*schema_, seats_);
    }
    explicit operator bool() const noexcept { return owner_ != nullptr; }

   private:
    FlowControl* owner_ = nullptr;
    SchemaPtr schema_;
    int seats_ = 0;
  };
  // Takes a seat without waiting. Returns an empty Seat if none is free or requests are queued.
  Seat try_enter(const SchemaPtr& schema, int seats);
  // Waits for a seat. Fails with too_many_requests if the queue is full or the wait times out.
  Task<Result<Seat>> enter(SchemaPtr schema, std::uint64_t flow, int seats);
  // For a call of a component in this process, with `objects` writes or one read. Waits for as long
  // as it takes, because a component has few calls in progress and would only retry. Returns an
  // empty Seat if the level is exempt or has no queues. `user` must outlive the call.
  Task<Seat> enter_in_process(const registry::User* user, RequestInfo info, std::size_t objects);

  // Estimates the seats for a list of `resource` from the size of the previous one.
  int seats_of_list(const Schema& schema, const std::string& resource) const;
  void record_list(const std::string& resource, std::size_t bytes);

  // Monitors event loop latency until cancelled. Sleeps under light load.
  Task<void> pace();

 private:
  struct Ticket;
  class WaitGuard;
  void refresh();
  void apply(const store::Item& item, bool erased);
  void rebuild();
  SchemaPtr make_schema(FlowSchema rules) const;
  bool enqueue(Ticket& ticket, bool force);
  bool may_start(const PriorityLevel& level) const;
  void leave(const Schema& schema, int seats);
  void dispatch();
  void admit(PriorityLevel& level);
  PriorityLevel* next_level();
  void begin(const Schema& schema, int seats);
  Error reject(const Schema& schema, std::string_view reason);

  Env env_;
  Options options_;
  store::Mirror mirror_;
  std::map<std::string, api::Value> documents_;  // by store key
  bool stale_ = true;
  std::map<std::string, std::shared_ptr<PriorityLevel>, std::less<>> levels_;
  std::vector<SchemaPtr> schemas_;  // in the order in which they are tried
  Seats seats_;
  std::map<std::string, std::size_t, std::less<>>
      list_bytes_;  // bytes of the last list, by resource

  std::size_t waiting_ = 0;
  std::int64_t virtual_time_ = 0;  // of the level that was last served
  int started_ = 0;                // requests started since the last latency check
  int allowance_ = 0;              // requests that may start per iteration; 0: no limit
  Signal check_latency_;           // wakes the latency check after many requests
};

}  // namespace skiff::apiserver
