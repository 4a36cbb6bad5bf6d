// A bounded resource that tenants share (docs/decisions/0056-shares-and-proxy-identity.md).
//
// One tenant may use all of it while nobody else needs any. Once it is full, a request displaces
// the oldest leases of the tenant that holds the most, so nobody can keep others out by coming
// first. The caller chooses the unit and what a tenant is. Not thread-safe.
#pragma once

#include <functional>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>

#include "skiff/lib/base/task.hpp"

namespace skiff {

class Shares {
  struct Entry;

 public:
  // What a request gets if the resource is full and no other tenant holds more than its own would.
  enum class WhenLargest : std::uint8_t {
    refuse,
    replace_oldest,  // the largest holder, possibly the same tenant, loses its oldest leases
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
  Shares(const Shares&) = delete;
  Shares& operator=(const Shares&) = delete;
  ~Shares();  // leases may outlive it

  // Revokes nothing before the next acquire().
  void set_capacity(std::size_t capacity) noexcept { capacity_ = capacity; }
  // `amount` is at least 1.
  Lease acquire(std::string_view tenant, std::size_t amount = 1);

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
  std::size_t used_ = 0;
  Tenants tenants_;                                             // only those with leases
  std::set<std::pair<std::size_t, std::string_view>> ranking_;  // `held` and name of each
};

}  // namespace skiff
