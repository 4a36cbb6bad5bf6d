// State shared by all parts of the registry.
#pragma once

#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "core/admission_chain.hpp"
#include "core/dependencies.hpp"
#include "core/event_expiry.hpp"
#include "core/quota_usage.hpp"
#include "core/read_barrier.hpp"
#include "core/service_allocator.hpp"
#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/controlplane/registry/admission_settings.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/keyed_mutex.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "storage/custom_versions.hpp"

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
  KeyedMutex locks;  // by store key, so that a write is computed from the version it replaces
  ServiceAllocator services;
  EventExpiry expiry;
  Authors authors;
  Admission* admission = nullptr;  // may be null
  AdmissionChain chain;
  QuotaUsage quotas;
  TaskGroup& tasks;  // of Registry::start()
  ReadBarrier barrier;
  // Bytes of documents. A batch, or a client on this strand, makes many writes without suspending.
  YieldCounter work{512 * 1024};
  mutable Pacer pacer;
  mutable ConversionCache converted;
  mutable Mutex reading_log{env.executor};  // each read sizes itself by the available memory

  Core(Env env_, store::Store& store_, Catalog& catalog_, Options options_,
       ServiceAllocator services_, TaskGroup& tasks_)
      : env(env_),
        store(store_),
        catalog(catalog_),
        options(std::move(options_)),
        locks(env_.executor),
        services(std::move(services_)),
        expiry(env_),
        quotas(store_),
        tasks(tasks_),
        barrier(env_, store_, tasks_) {}

  // The newest version of a stored object, or null.
  ItemPtr find(std::string_view group, std::string_view plural, std::string_view ns,
               std::string_view name) const;
  // Returns the namespace or ServiceAccount that a write depends on, or null. For a dry run, this
  // may be one of WriteContext::assumed_objects.
  ItemPtr find_for(const WriteContext& context, std::string_view plural, std::string_view ns,
                   std::string_view name) const;
  // Every stored object of a kind, or of one namespace of it.
  std::vector<ItemPtr> all(std::string_view group, std::string_view plural,
                           std::string_view ns) const;
  std::string now() const { return format_time(env.clock->wall()); }
};

// The context of one write.
struct Call {
  Core& core;
  const Target& target;
  const api::Resource& resource;  // keys::hub()
  const WriteContext& context;
  Dependencies& dependencies;

  void warn(std::string message) const { context.warn(std::move(message)); }
  // What the write has read may be outdated by the time it is stored. These make its commit
  // conditional: on `item` being the newest version, or on the target's namespace having no object
  // of the core resource `plural`. If that is not so, the write is planned again.
  void require_unchanged(const store::Item& item) const;
  void require_none(std::string_view plural) const;
};

}  // namespace skiff::registry
