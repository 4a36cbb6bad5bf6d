// A bounded resource that tenants share (docs/decisions/0056-shared-limits.md).
//
// One tenant may use all of it while nobody else needs any. Once it is full, a request displaces
// the oldest leases of the tenant that holds the most, so nobody can keep others out by coming
// first. For what is held only briefly, requests can wait in turn instead. The caller chooses the
// unit and what a tenant is. Not thread-safe.
#pragma once

#include <algorithm>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "skiff/lib/base/accounts.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff {

class Shares {
  struct Entry;

 public:
  // What a request gets if the resource is full and no other tenant holds more than its own would.
  enum class WhenLargest : std::uint8_t {
    refuse,
    refuse_keeping_small,  // and a tenant that is displaced loses its largest leases first
    replace_oldest,        // the largest holder, possibly the same tenant, loses its oldest leases
  };

  // An amount of the resource, held until the lease is destroyed or revoked. The holder must stop
  // using a revoked amount, and learns of that through one of on_revoked() and revoked().
  class Lease {
   public:
    Lease() noexcept;
    Lease(Lease&&) noexcept;
    Lease& operator=(Lease&&) noexcept;
    ~Lease();

    // False if it was refused or has been revoked.
    explicit operator bool() const noexcept;
    std::size_t amount() const noexcept;  // 0 unless it is held
    // Returns what exceeds `amount`, which is at least 1.
    void shrink(std::size_t amount) noexcept;
    // Makes it the newest lease of its tenant.
    void touch() noexcept;
    // `stop` is called within another acquire(). It may destroy leases, but not acquire one.
    void on_revoked(std::function<void()> stop);
    // Returns once the lease is not held. It must not be moved or destroyed meanwhile.
    Task<void> revoked();

   private:
    friend class Shares;
    std::unique_ptr<Entry> entry_;
  };

  Shares(std::size_t capacity, WhenLargest when_largest)
      : capacity_(capacity), when_largest_(when_largest) {}
  // For tenants that are namespaces. What they hold appears in their accounts as `resource`.
  Shares(std::size_t capacity, WhenLargest when_largest, std::string resource)
      : capacity_(capacity),
        when_largest_(when_largest),
        account_(std::make_unique<AccountedResource>(std::move(resource))) {}
  Shares(const Shares&) = delete;
  Shares& operator=(const Shares&) = delete;
  ~Shares();  // leases may outlive it

  // Revokes nothing before the next acquire().
  void set_capacity(std::size_t capacity) noexcept { capacity_ = capacity; }
  std::size_t used() const noexcept { return used_; }
  std::size_t available() const noexcept { return capacity_ - std::min(capacity_, used_); }
  std::size_t held_by(std::string_view tenant) const;
  // Whether acquire() would succeed.
  bool can_acquire(std::string_view tenant, std::size_t amount) const;
  // `amount` is at least 1. A request that is refused revokes nothing.
  Lease acquire(std::string_view tenant, std::size_t amount = 1);
  // Waits until `amount`, or the whole capacity if that is less, is available, and revokes nothing.
  // The tenant that holds the least is served first, and of equal ones the earliest request.
  Task<Lease> acquire_in_turn(std::string tenant, std::size_t amount);

 private:
  struct Tenant {
    std::size_t held = 0;
    std::list<Entry*> leases;  // oldest first
  };
  using Tenants = std::map<std::string, Tenant, std::less<>>;

  void set_held(Tenants::iterator tenant, std::size_t held);
  void release(Entry& entry) noexcept;

  std::size_t capacity_;
  WhenLargest when_largest_;
  std::unique_ptr<AccountedResource> account_;  // may be null
  std::size_t used_ = 0;
  Tenants tenants_;                                             // only those with leases
  std::set<std::pair<std::size_t, std::string_view>> ranking_;  // `held` and name of each
  std::list<std::string> waiting_;        // the tenant of each request, earliest first
  std::unique_ptr<Signal> turn_changed_;  // null until a task waits
};

}  // namespace skiff
