#include "server/memory_budget.hpp"

#include <algorithm>

#include "skiff/lib/base/memory_policy.hpp"

namespace skiff::http {
namespace {

// With Authentication::failed: enough for health checks and for joining a cluster.
constexpr std::size_t kMaxUnauthenticatedBodyBytes = 64 * 1024;
constexpr std::size_t kMaxUnauthenticatedConnectionBytes = 1024 * 1024;
// Otherwise one anonymous connection may use this fraction of the budget.
constexpr std::size_t kConnectionShareDivisor = 4;
constexpr std::size_t kTenantShareDivisor = 4;
// Smaller requests of authenticated clients are still served when the budget is exceeded.
constexpr std::size_t kLargeBytes = 32 * 1024;
// Authenticated connections have this long to send or read before they can be evicted.
constexpr Duration kEvictionGrace = 2s;
constexpr Duration kSearchInterval = 100ms;
// A response of this size may keep many more bytes of deleted objects in memory than it is charged.
constexpr std::size_t kMinRetainingBytes = 256 * 1024;

}  // namespace

std::shared_ptr<MemoryBudget> make_memory_budget(std::size_t bytes) {
  return std::make_shared<MemoryBudget>(bytes);
}

void MemoryUse::replace(const MemoryUse& before, const MemoryUse& after) noexcept {
  base = base - before.base + after.base;
  buffers = buffers - before.buffers + after.buffers;
  handler = handler - before.handler + after.handler;
}

MemoryBudget& MemoryBudget::authenticated() {
  static MemoryBudget budget(SIZE_MAX, false);
  return budget;
}

bool MemoryBudget::nearly_full() const {
  const ThreadLock lock(budgets_mutex);
  return charged(open_) > limit() / 4 * 3;
}

std::size_t MemoryBudget::connections() const noexcept {
  const ThreadLock lock(budgets_mutex);
  return accounts_.size();
}

std::size_t MemoryBudget::limit() const {
  return std::min(max_limit_,
                  memory_share(anonymous_ ? Use::anonymous_buffers : Use::request_buffers));
}

std::size_t MemoryBudget::charged(const MemoryUse& use) const {
  const std::size_t allowance =
      memory_share(anonymous_ ? Use::anonymous_connections : Use::connections);
  return use.total() - std::min(use.base, allowance);
}

void MemoryBudget::enforce(TimePoint now) {
  const std::size_t max = limit();
  // Until it is far over its limit, the authenticated budget refuses requests instead.
  const bool grants_grace = !anonymous_ && charged(open_) <= 2 * max;
  if (grants_grace && now >= last_search_ && now < last_search_ + kSearchInterval) return;
  last_search_ = now;
  const bool base_counts = charged(open_) > open_.buffers + open_.handler;
  const std::size_t target = anonymous_ || grants_grace ? max / 8 * 7 : max / 4 * 7;
  evict(now, base_counts, grants_grace ? kEvictionGrace : Duration::zero(),
        [&]() SKIFF_REQUIRES(budgets_mutex) { return charged(open_) <= target; });
}

void MemoryBudget::shed_connections(TimePoint now) {
  const ThreadLock lock(budgets_mutex);
  const std::size_t target = open_.total() / 8 * 7;
  evict(now, true, Duration::zero(),
        [&]() SKIFF_REQUIRES(budgets_mutex) { return open_.total() <= target; });
}

void MemoryBudget::evict_slow_readers(TimePoint now) {
  if (now >= last_slow_search_ && now < last_slow_search_ + 1s) return;
  last_slow_search_ = now;
  if (memory_pressure() < Pressure::high) return;
  for (auto next = accounts_.begin(); next != accounts_.end();) {
    MemoryAccount& account = **next++;
    if (account.retaining_since_ && now - *account.retaining_since_ >= kMaxReadTimeWhileLow)
      close(account);
  }
}

void MemoryBudget::close(MemoryAccount& account) {
  accounts_.erase(account.position_);
  open_.replace(account.use_, {});
  evicted_.replace({}, account.use_);
  account.evicted_ = true;
  account.close_();
}

// Ranking by size alone would let many idle connections displace a client in its TLS handshake;
// ranking by age alone would let a few large ones do so.
void MemoryBudget::evict(TimePoint now, bool count_base, Duration min_age,
                         const std::function<bool()>& done) {
  const auto heavy = [](const MemoryAccount* a) { return a->has_tenant() && a->exceeds_share(); };
  // Others are not evicted in the place of connections that are still too young.
  const bool only_heavy = min_age > Duration::zero() && std::ranges::any_of(accounts_, heavy);
  std::vector<std::pair<std::pair<bool, double>, MemoryAccount*>> ranked;
  for (MemoryAccount* account : accounts_) {
    const MemoryUse& use = account->use_;
    const std::size_t bytes =
        use.buffers + (count_base ? use.base : 0) + (anonymous_ ? use.handler : 0);
    const bool worthwhile = anonymous_ || count_base || bytes >= kLargeBytes;
    if (!worthwhile || account->age(now) < min_age || (only_heavy && !heavy(account))) continue;
    const std::chrono::duration<double> age = account->age(now) + 10ms;
    ranked.emplace_back(std::pair(heavy(account), age.count() * static_cast<double>(bytes)),
                        account);
  }
  std::ranges::stable_sort(ranked, std::greater<>(), [](const auto& r) { return r.first; });
  for (const auto& [rank, account] : ranked) {
    if (done()) break;
    close(*account);
  }
}

MemoryAccount::MemoryAccount(MemoryBudget& budget, Clock& clock, std::function<void()> close)
    : budget_(&budget), clock_(clock), close_(std::move(close)), last_progress_(clock.now()) {
  const ThreadLock lock(budgets_mutex);
  position_ = budget.accounts_.insert(budget.accounts_.end(), this);
}

MemoryAccount::~MemoryAccount() {
  const ThreadLock lock(budgets_mutex);
  if (!evicted_) budget_->accounts_.erase(position_);
  if (tenant_ && --(*tenant_)->second.accounts == 0) budget_->tenants_.erase(*tenant_);
}

void MemoryAccount::set_tenant(std::string name) {
  if (name.empty() || !is_authenticated()) return;
  const ThreadLock lock(budgets_mutex);
  tenant_ = budget_->tenants_.try_emplace(std::move(name)).first;
  ++(*tenant_)->second.accounts;
  (*tenant_)->second.bytes += use_.total();
}

bool MemoryAccount::exceeds_share() const {
  return !tenant_ || (*tenant_)->second.bytes > budget_->limit() / kTenantShareDivisor;
}

void MemoryAccount::mark_authenticated() noexcept {
  if (is_authenticated()) return;
  const ThreadLock lock(budgets_mutex);
  if (evicted_) return;
  MemoryBudget& to = MemoryBudget::authenticated();
  to.accounts_.splice(to.accounts_.end(), budget_->accounts_, position_);
  budget_->open_.replace(use_, {});
  to.open_.replace({}, use_);
  budget_ = &to;
}

void MemoryAccount::record_progress() {
  last_progress_.store(clock_.now(), std::memory_order_relaxed);
}

// An authenticated client cannot keep large buffers by making progress on other streams.
Duration MemoryAccount::age(TimePoint now) const noexcept {
  const TimePoint progress = last_progress_.load(std::memory_order_relaxed);
  const TimePoint since = is_authenticated() ? holding_since_.value_or(progress) : progress;
  return std::max(now - since, Duration::zero());  // another thread may have read the clock later
}

void MemoryAccount::replace(const MemoryUse& before, const MemoryUse& after) {
  const ThreadLock lock(budgets_mutex);
  MemoryBudget& budget = *budget_;
  (evicted_ ? budget.evicted_ : budget.open_).replace(before, after);
  use_.replace(before, after);
  if (tenant_) (*tenant_)->second.bytes += after.total() - before.total();
  const auto track = [this](std::optional<TimePoint>& since, std::size_t min_bytes) {
    if (use_.buffers < min_bytes) {
      since.reset();
    } else if (!since) {
      since = clock_.now();
    }
  };
  track(holding_since_, kLargeBytes);
  track(retaining_since_, kMinRetainingBytes);
  if (after.total() <= before.total()) return;
  const std::size_t limit = budget.limit();
  // The total is at least what is charged, and known without reading the clock.
  if (budget.open_.total() > limit && budget.charged(budget.open_) > limit) {
    budget.enforce(clock_.now());
  }
}

std::optional<Rejection> MemoryAccount::check(const Request& request,
                                              Authentication authentication) const {
  const ThreadLock lock(budgets_mutex);
  if (is_authenticated()) budget_->evict_slow_readers(clock_.now());
  const std::size_t limit = budget_->limit();
  const std::size_t used = budget_->charged(budget_->open_) + budget_->evicted_.total();
  bool refused = evicted_;
  if (is_authenticated()) {
    const bool large = request_memory(request) >= kLargeBytes;
    const bool exhausted = memory_pressure() >= Pressure::exhausted;
    // Eviction keeps open connections within twice the limit, so others always have room.
    const std::size_t max = (large ? 1 : 3) * limit + (exceeds_share() ? 0 : 2 * limit);
    refused = refused || used > max || (large && exhausted);
  } else {
    const bool failed = authentication == Authentication::failed;
    // Not 413: a client whose token has expired refreshes it only after a 401.
    if (failed && request.body.size() > kMaxUnauthenticatedBodyBytes) {
      return Rejection{401, "Unauthorized"};
    }
    const std::size_t connection_limit =
        failed ? kMaxUnauthenticatedConnectionBytes : limit / kConnectionShareDivisor;
    // The base costs of evicted connections may exceed the limit for buffers many times over.
    refused =
        refused || use_.total() > connection_limit || used - budget_->evicted_.base > limit / 4 * 5;
  }
  return refused ? std::optional(overload_rejection()) : std::nullopt;
}

std::size_t request_memory(const Request& request) noexcept {
  constexpr std::size_t kFieldOverhead = 160;  // two strings in a vector that grows by doubling
  std::size_t bytes = request.method_name.capacity() + request.target.capacity() +
                      request.path.capacity() + request.body.capacity();
  for (const auto& [name, value] : request.headers) {
    bytes += kFieldOverhead + name.size() + value.capacity();
  }
  const auto parameters = static_cast<std::size_t>(request.query.end() - request.query.begin());
  return bytes + parameters * kFieldOverhead + request.target.size();
}

MemoryUse MemoryAccount::handler_memory(const Request& request) const noexcept {
  constexpr std::size_t kCoroutineFrames = 12 * 1024, kMaxBase = 32 * 1024;
  // A proxy holds the request, the copy for its backend, and that copy serialized.
  const std::size_t copies = is_authenticated() ? 1 : 3;
  const std::size_t bytes = kCoroutineFrames + copies * request_memory(request);
  return {.base = std::min(bytes, kMaxBase), .handler = bytes - std::min(bytes, kMaxBase)};
}

std::size_t MemoryAccount::response_memory(const Buffers& body) const {
  // The pieces of a JSON list mostly share the store's memory. A piece that is larger than any
  // stored object does not. Without the caps, a response larger than the budget could never be
  // sent.
  constexpr std::size_t kMaxShared = 4 * 1024 * 1024;
  std::size_t shared = 0, owned = 0;
  for (const Buffer& piece : body) {
    (piece.is_sole_owner() || piece.size() > kMaxShared ? owned : shared) += piece.size();
  }
  if (!is_authenticated()) return std::min(shared + owned, kMaxShared);
  return std::min(std::min(shared, kMaxShared) + owned, budget_->limit() / 2);
}

Rejection overload_rejection() {
  return {429, "requests in progress exceed the server's memory budget; try again later"};
}

}  // namespace skiff::http
