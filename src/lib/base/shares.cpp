#include "skiff/lib/base/shares.hpp"

#include <boost/asio/this_coro.hpp>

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

Shares::Lease Shares::acquire(std::string_view tenant, std::size_t amount) {
  if (amount > capacity_) return {};
  while (used_ + amount > capacity_) {
    const auto [largest_share, largest] = *ranking_.rbegin();
    const auto own = tenants_.find(tenant);
    const std::size_t resulting_share = amount + (own == tenants_.end() ? 0 : own->second.held);
    if (largest_share <= resulting_share && when_largest_ == WhenLargest::refuse) return {};
    const auto victim =
        own != tenants_.end() && largest_share <= resulting_share ? own : tenants_.find(largest);
    Entry& oldest = *victim->second.leases.front();
    const std::function<void()> stop = std::exchange(oldest.stop, nullptr);
    release(oldest);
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

// Does not allocate, because destructors call it.
void Shares::set_held(Tenants::iterator tenant, std::size_t held) {
  const std::size_t before = std::exchange(tenant->second.held, held);
  used_ = used_ - before + held;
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
