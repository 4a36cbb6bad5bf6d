// Memory accounting for connections: a MemoryBudget has one MemoryAccount per connection, which
// sums the MemoryCharges of that connection's buffers. A connection starts in its server's budget
// for anonymous clients, and moves to the process's budget for authenticated ones. Sizes are in
// bytes. A budget is thread-safe. An account and its charges belong to their connection's thread.
//
// A budget has two parts. What any open connection or running handler needs, its base cost, has an
// allowance that scales with the process's memory, so a large machine serves many idle clients.
// Buffers, which a few connections can inflate cheaply, have a smaller limit.
//
// Among authenticated clients, a tenant may use all of the budget while nobody else needs it. Once
// it is exceeded, the tenants that hold more than a quarter of it are refused and evicted first.
#pragma once

#include <atomic>
#include <functional>
#include <list>
#include <map>
#include <optional>

#include "skiff/lib/base/thread_mutex.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::http {

class MemoryAccount;

// One for all budgets and accounts, because accounts move between budgets and eviction reads them
// all.
inline constinit ThreadMutex budgets_mutex;  // NOLINT

struct MemoryUse {
  std::size_t base = 0;
  std::size_t buffers = 0;  // released by closing the connection
  std::size_t handler = 0;  // released when a handler returns
  std::size_t total() const noexcept { return base + buffers + handler; }
  void replace(const MemoryUse& before, const MemoryUse& after) noexcept;
  bool operator==(const MemoryUse&) const = default;
};

class MemoryBudget {
 public:
  explicit MemoryBudget(std::size_t max_limit, bool anonymous = true)
      : max_limit_(max_limit), anonymous_(anonymous) {}
  static MemoryBudget& authenticated();

  bool nearly_full() const;
  std::size_t connections() const noexcept;
  // Closes connections in eviction order until an eighth of their memory is released.
  void shed_connections(TimePoint now);

 private:
  friend class MemoryAccount;
  struct Tenant {
    std::size_t bytes = 0;  // including evicted connections
    std::size_t accounts = 0;
  };
  using Tenants = std::map<std::string, Tenant>;

  std::size_t limit() const;
  // What counts against limit(): everything but the base costs within their allowance.
  std::size_t charged(const MemoryUse& use) const;
  void enforce(TimePoint now) SKIFF_REQUIRES(budgets_mutex);
  // Closes connections older than `min_age` in the order of size times age, until `done()`.
  void evict(TimePoint now, bool count_base, Duration min_age, const std::function<bool()>& done)
      SKIFF_REQUIRES(budgets_mutex);
  // If memory is low, closes the connections that exceed kMaxReadTimeWhileLow.
  void evict_slow_readers(TimePoint now) SKIFF_REQUIRES(budgets_mutex);
  void close(MemoryAccount& account) SKIFF_REQUIRES(budgets_mutex);

  const std::size_t max_limit_;
  const bool anonymous_;
  MemoryUse open_ SKIFF_GUARDED_BY(budgets_mutex);
  // Still held, for example by handlers that have not returned.
  MemoryUse evicted_ SKIFF_GUARDED_BY(budgets_mutex);
  std::list<MemoryAccount*> accounts_ SKIFF_GUARDED_BY(budgets_mutex);  // of open connections
  TimePoint last_search_ SKIFF_GUARDED_BY(budgets_mutex){};
  TimePoint last_slow_search_ SKIFF_GUARDED_BY(budgets_mutex){};
  Tenants tenants_ SKIFF_GUARDED_BY(budgets_mutex);
};

class MemoryAccount {
 public:
  // `close` is called on eviction, from within MemoryCharge::set() of any connection on any thread.
  // It must not use a budget, account or charge. `budget` and `clock` outlive the account.
  MemoryAccount(MemoryBudget& budget, Clock& clock, std::function<void()> close);
  MemoryAccount(const MemoryAccount&) = delete;
  MemoryAccount& operator=(const MemoryAccount&) = delete;
  ~MemoryAccount();  // after its charges

  // Moves the connection to the budget for authenticated clients.
  void mark_authenticated() noexcept;
  bool is_authenticated() const noexcept { return !budget_->anonymous_; }
  bool has_tenant() const noexcept { return tenant_.has_value(); }
  // Call at most once with a name, on an authenticated connection. Ignores "".
  void set_tenant(std::string name);
  // Connections that made progress recently are evicted last.
  void record_progress();
  // Why a request, as far as it has been received, must be refused; empty if it may continue.
  std::optional<Rejection> check(const Request& request, Authentication authentication) const;

  // Estimated memory of a handler working on `request`, and of an unsent response body.
  MemoryUse handler_memory(const Request& request) const noexcept;
  std::size_t response_memory(const Buffers& body) const;

 private:
  friend class MemoryBudget;
  friend class MemoryCharge;
  void replace(const MemoryUse& before, const MemoryUse& after);
  Duration age(TimePoint now) const noexcept;
  bool exceeds_share() const;  // true without a tenant

  MemoryBudget* budget_;
  Clock& clock_;
  std::function<void()> close_;
  std::list<MemoryAccount*>::iterator position_;  // in budget_->accounts_, unless evicted
  std::optional<MemoryBudget::Tenants::iterator> tenant_;
  std::atomic<TimePoint> last_progress_;
  std::optional<TimePoint> holding_since_;    // while its buffers are large
  std::optional<TimePoint> retaining_since_;  // while they may be part of a much larger response
  MemoryUse use_;
  bool evicted_ SKIFF_GUARDED_BY(budgets_mutex) = false;
};

class MemoryCharge {
 public:
  explicit MemoryCharge(MemoryAccount& account) : account_(account) {}
  MemoryCharge(const MemoryCharge&) = delete;
  MemoryCharge& operator=(const MemoryCharge&) = delete;
  ~MemoryCharge() { set(0); }

  // An increase may evict connections, including this one.
  void set(MemoryUse use) {
    if (use != use_) account_.replace(std::exchange(use_, use), use);
  }
  // Up to `max_base` of `bytes` is base cost, and the rest buffers.
  void set(std::size_t bytes, std::size_t max_base = 0) {
    set({.base = std::min(bytes, max_base), .buffers = bytes - std::min(bytes, max_base)});
  }

 private:
  MemoryAccount& account_;
  MemoryUse use_;
};

// Estimated memory of a parsed request.
std::size_t request_memory(const Request& request) noexcept;

Rejection overload_rejection();

}  // namespace skiff::http
