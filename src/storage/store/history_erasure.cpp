#include "skiff/storage/store/history_erasure.hpp"

#include <algorithm>

#include "mvcc_store.hpp"

namespace skiff::store {

Task<Result<void>> MvccStore::erase_history(Erasures erasures, FileRewrite rewrite) {
  check_owner(env_.executor);
  if (closed_) co_return unavailable("the store is closed");
  Revision newest = 0;
  for (const auto& [key, revision] : erasures) newest = std::max(newest, revision);
  if (newest > revision_) co_return future_revision_error(newest);
  resumable_ = std::max(resumable_, newest);
  // A backfill that has begun would bring the versions back into the window.
  while (backfilling_) co_await env_.clock->sleep_for(10ms);
  if (erasable_log() == nullptr) co_return co_await compact(newest);
  SKIFF_CO_CHECK(co_await erasable_log()->erase_versions(std::move(erasures), rewrite));
  co_await trim(newest);
  update_metrics();
  co_return Result<void>();
}

bool erases_single_keys(const Store& store) {
  return dynamic_cast<const MvccStore&>(store).erasable_log() != nullptr;
}

Task<Result<void>> erase_history(Store* store, Erasures erasures, FileRewrite rewrite) {
  return dynamic_cast<MvccStore&>(*store).erase_history(std::move(erasures), rewrite);
}

}  // namespace skiff::store
