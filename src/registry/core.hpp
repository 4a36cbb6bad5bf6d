// State shared by all parts of the registry.
#pragma once

#include <functional>
#include <list>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "admission/event_rate_limit.hpp"
#include "admission/quota_usage.hpp"
#include "event_expiry.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/base/pacer.hpp"
#include "skiff/registry/admission.hpp"
#include "skiff/registry/admission_settings.hpp"
#include "skiff/registry/registry.hpp"
#include "strategy/service_allocator.hpp"
#include "write/key_locks.hpp"

namespace skiff::registry {

// Interns author strings, since there are few authors and many writes.
class Authors {
 public:
  store::Author of(const WriteContext& context);

 private:
  // The table is cleared at this size, because clients control the names.
  static constexpr std::size_t kMax = 1024;
  std::unordered_map<std::string, store::Author> known_;
};

struct Core {
  Env env;
  store::Store& store;
  Catalog& catalog;
  Options options;
  KeyLocks locks;
  ServiceAllocator services;
  EventExpiry expiry;
  Authors authors;
  Admission* admission = nullptr;  // may be null
  QuotaUsage quotas;
  EventRateLimiter event_rate;
  // The first objects are written in one commit, with the namespaces they live in.
  bool bootstrapping = false;
  std::size_t work_bytes = 0;  // see should_yield()
  mutable Pacer pacer;
  // Objects of earlier revisions that writes in progress have loaded from the log, because
  // admission reads synchronously.
  struct Pinned {
    std::string key;
    Revision revision = 0;
    ItemPtr item;
  };
  std::list<Pinned> pinned;

  Core(Env env_, store::Store& store_, Catalog& catalog_, Options options_,
       ServiceAllocator services_)
      : env(env_),
        store(store_),
        catalog(catalog_),
        options(std::move(options_)),
        locks(env_.executor),
        services(std::move(services_)),
        expiry(env_),
        quotas(store_),
        event_rate(options.admission->event_limits) {}

  // The newest version of a stored object, or null.
  ItemPtr find(std::string_view group, std::string_view plural, std::string_view ns,
               std::string_view name) const;
  // Returns the namespace or ServiceAccount that a write depends on, or null. For the dry run of an
  // undo, this may be a deleted one (api/undo_trial.hpp).
  ItemPtr find_for(const WriteContext& context, std::string_view plural, std::string_view ns,
                   std::string_view name) const;
  ItemPtr find_pinned(std::string_view key, Revision revision) const;
  // Every stored object of a kind, or of one namespace of it.
  std::vector<ItemPtr> all(std::string_view group, std::string_view plural,
                           std::string_view ns) const;
  // Counts work on documents of that size. In-process clients make many calls without suspending,
  // so the caller must yield when this returns true.
  bool should_yield(std::size_t bytes) {
    constexpr std::size_t kYieldBytes = 512 * 1024;
    if ((work_bytes += bytes) <= kYieldBytes) return false;
    work_bytes = 0;
    return true;
  }
  std::string now() const { return format_time(env.clock->wall()); }
  // Returns true if an admission plugin is enabled.
  bool has(Plugin plugin) const { return options.admission->has(plugin); }
};

// The allocations (addresses, ports) that a write takes or releases outside the store. Settled
// once, when the write's outcome is known.
class Reservations {
 public:
  Reservations() = default;
  Reservations(Reservations&&) noexcept = default;
  Reservations& operator=(Reservations&&) noexcept = default;
  void on_commit(std::function<void()> f) { committed_.push_back(std::move(f)); }
  void on_abort(std::function<void()> f) { refused_.push_back(std::move(f)); }
  // Names of allocations (allocations.hpp) that this write needs, or no longer needs.
  void take(std::string name) { taken_.push_back(std::move(name)); }
  void mark_released(std::string name) { released_.push_back(std::move(name)); }
  const std::vector<std::string>& taken() const noexcept { return taken_; }
  const std::vector<std::string>& released() const noexcept { return released_; }
  void settle(bool committed) {
    for (auto& f : committed ? committed_ : refused_) f();
    committed_.clear();
    refused_.clear();
  }

 private:
  std::vector<std::function<void()>> committed_;
  std::vector<std::function<void()>> refused_;
  std::vector<std::string> taken_;
  std::vector<std::string> released_;
};

// The context of one write.
struct Call {
  Core& core;
  const Target& target;
  const api::Resource& resource;  // as stored
  const WriteContext& context;
  Reservations& reservations;

  void warn(std::string message) const { context.warn(std::move(message)); }
};

}  // namespace skiff::registry
