// The only migration of the cluster's state: completes status.storedVersions of CRDs for the
// objects that 0.1.0 has stored. A key in the store records that it is done.
#include "bootstrap/bootstrap.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/storage/store/transaction.hpp"
#include "storage/keys.hpp"
#include "write/write.hpp"

namespace skiff::registry {
namespace {

constexpr const char* kStoredVersionsMigrated = "/skiff/migrations/stored-versions";

Task<Result<void>> record_versions_of(Core* core, api::ResourcePtr storage,
                                      std::set<std::string> used) {
  used.erase(std::string(storage->version));
  const ItemPtr item = used.empty() ? nullptr : core->catalog.definition_of(*storage);
  if (!item) co_return Result<void>();
  const ObjectPtr crd = object_of(item);
  Write write{{Write::Type::update, crd->root()},
              {api::storage_resource("apiextensions.k8s.io", "customresourcedefinitions"), "",
               crd->name(), "status"}};
  for (const api::Resource* version : storage->custom->versions) {
    const std::string name(version->version);
    if (used.contains(name)) crds::add_stored_version(write.object, name);
  }
  if (write.object == crd->root()) co_return Result<void>();
  SKIFF_CO_CHECK(co_await write_one(core, std::move(write), WriteContext()));
  log::info("registry", "added the versions of stored objects to status.storedVersions",
            {{"crd", crd->name()}});
  co_return Result<void>();
}

Task<Result<void>> record_all_versions(Core* core) {
  SKIFF_CO_CHECK(co_await core->barrier.wait());
  if (core->store.get(kStoredVersionsMigrated)) co_return Result<void>();
  Result<void> result;
  bool has_objects = false;
  for (const api::ResourcePtr& storage : storage_resources(core->catalog)) {
    if (!storage->custom || storage->custom->versions.size() < 2) continue;
    co_await core->store.page_in(keys::range(*storage, ""), 0, store::Detail::summary);
    SKIFF_CO_TRY(auto used, crds::versions_in_use(*core, storage->group, storage->plural));
    has_objects = has_objects || !used.empty();
    const Result<void> recorded = co_await record_versions_of(core, storage, std::move(used));
    if (!recorded) result = recorded;
    co_await yield();
  }
  if (!result || !has_objects) co_return result;  // a start with nothing to migrate writes nothing
  const auto marked =
      co_await core->store.commit_one({.key = kStoredVersionsMigrated, .value = "1", .expect = 0});
  if (marked || store::is_rejection(marked.error())) co_return result;  // another server was first
  co_return marked.error();
}

}  // namespace

Task<void> record_stored_versions(Core* core) {
  for (Duration delay = 1s;; delay = std::min<Duration>(2 * delay, 1min)) {
    while (core->store.leader_role() == store::LeaderRole::none) {
      co_await core->store.leader_changed();
    }
    const Result<void> recorded = co_await record_all_versions(core);
    if (recorded) break;
    log::warn("registry", "failed to check status.storedVersions of CRDs",
              {{"error", recorded.error()}});
    co_await core->env.clock->sleep_for(delay);
  }
}

}  // namespace skiff::registry
