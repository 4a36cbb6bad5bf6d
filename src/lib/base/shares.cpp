#include "skiff/lib/base/shares.hpp"

#include <boost/asio/this_coro.hpp>

#include "skiff/lib/base/scope_exit.hpp"

namespace skiff {

struct Shares::Entry {
  ~Entry() {
    if (owner != nullptr) owner->release(*this);
  }

  Shares* owner = nullptr;  // null unless it is held
  Tenants::iterator tenant;
  std::list<Entry*>::iterator position;
  std::size_t amount = 0;
  std::function<void()> stop;
};

Shares::Lease::Lease() noexcept = default;
Shares::Lease::Lease(Lease&&) noexcept = default;
Shares::Lease& Shares::Lease::operator=(Lease&&) noexcept = default;
Shares::Lease::~Lease() = default;

Shares::Lease::operator bool() const noexcept { return entry_ && entry_->owner != nullptr; }

std::size_t Shares::Lease::amount() const noexcept { return *this ? entry_->amount : 0; }

void Shares::Lease::shrink(std::size_t amount) noexcept {
  if (amount >= this->amount()) return;
  const std::size_t returned = std::exchange(entry_->amount, amount) - amount;
  entry_->owner->set_held(entry_->tenant, entry_->tenant->second.held - returned);
}

void Shares::Lease::touch() noexcept {
  if (!*this) return;
  std::list<Entry*>& leases = entry_->tenant->second.leases;
  leases.splice(leases.end(), leases, entry_->position);
}

void Shares::Lease::on_revoked(std::function<void()> stop) {
  if (*this) entry_->stop = std::move(stop);
}

Task<void> Shares::Lease::revoked() {
  const Executor executor = co_await asio::this_coro::executor;
  const auto signal = std::make_shared<Signal>(executor);  // the callback outlives a cancellation
  on_revoked([signal] { signal->notify_all(); });
  while (*this) co_await signal->wait();
}

Shares::~Shares() {
  for (auto& [name, tenant] : tenants_) {
    for (Entry* entry : tenant.leases) entry->owner = nullptr;
  }
}

std::size_t Shares::held_by(std::string_view tenant) const {
  const auto found = tenants_.find(tenant);
  return found == tenants_.end() ? 0 : found->second.held;
}

// Others give way only for what they hold beyond the share that the tenant would have.
bool Shares::can_acquire(std::string_view tenant, std::size_t amount) const {
  if (amount > capacity_) return false;
  if (when_largest_ == WhenLargest::replace_oldest) return true;
  const std::size_t share = held_by(tenant) + amount;
  std::size_t remaining = used_;
  for (auto other = ranking_.rbegin(); remaining + amount > capacity_; ++other) {
    if (other == ranking_.rend() || other->first <= share) return false;
    remaining -= other->first - share;
  }
  return true;
}

Shares::Lease Shares::acquire(std::string_view tenant, std::size_t amount) {
  if (!can_acquire(tenant, amount)) return {};
  while (used_ + amount > capacity_) {
    const auto [largest_share, largest] = *ranking_.rbegin();
    const std::size_t held = held_by(tenant);
    const bool is_largest = held > 0 && largest_share <= held + amount;
    const std::list<Entry*>& leases = tenants_.find(is_largest ? tenant : largest)->second.leases;
    Entry& lost = when_largest_ == WhenLargest::refuse_keeping_small
                      ? **std::ranges::max_element(leases, {}, &Entry::amount)
                      : *leases.front();
    const std::function<void()> stop = std::exchange(lost.stop, nullptr);
    release(lost);
    if (stop) stop();
  }
  Lease lease;
  lease.entry_ = std::make_unique<Entry>();
  Entry& entry = *lease.entry_;
  entry.tenant = tenants_.try_emplace(std::string(tenant)).first;
  Tenant& holder = entry.tenant->second;
  ranking_.emplace(holder.held, entry.tenant->first);
  entry.position = holder.leases.insert(holder.leases.end(), &entry);
  entry.amount = amount;
  entry.owner = this;
  set_held(entry.tenant, holder.held + amount);
  return lease;
}

Task<Shares::Lease> Shares::acquire_in_turn(std::string tenant, std::size_t amount) {
  const Executor executor = co_await asio::this_coro::executor;
  if (!turn_changed_) turn_changed_ = std::make_unique<Signal>(executor);
  const auto place = waiting_.insert(waiting_.end(), tenant);
  const ScopeExit leave([&] {
    waiting_.erase(place);
    turn_changed_->notify_all();
  });
  const auto held = [this](const std::string& name) { return held_by(name); };
  while (std::min(amount, capacity_) > available() ||
         std::ranges::min_element(waiting_, {}, held) != place) {
    co_await turn_changed_->wait();
  }
  co_return acquire(tenant, std::min(amount, capacity_));
}

// Allocates only for a tenant that held nothing, because destructors call it.
void Shares::set_held(Tenants::iterator tenant, std::size_t held) {
  const std::size_t before = std::exchange(tenant->second.held, held);
  used_ = used_ - before + held;
  if (account_) account_->set(tenant->first, held);
  if (held < before && turn_changed_) turn_changed_->notify_all();
  auto rank = ranking_.extract({before, tenant->first});
  if (tenant->second.leases.empty()) {
    tenants_.erase(tenant);
    return;
  }
  rank.value().first = held;
  ranking_.insert(std::move(rank));
}

void Shares::release(Entry& entry) noexcept {
  entry.owner = nullptr;
  entry.tenant->second.leases.erase(entry.position);
  set_held(entry.tenant, entry.tenant->second.held - entry.amount);
}

}  // namespace skiff
