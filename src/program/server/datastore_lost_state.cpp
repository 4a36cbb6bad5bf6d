// Notices that the state is older than something else on this machine, and announces a restore.
#include "datastore.hpp"
#include "skiff/node/kubelet/seen_pods.hpp"
#include "skiff/program/daemon/scrubber.hpp"

namespace skiff::server {
namespace {

using membership::LostState;
using membership::PendingRestore;

// Blocks.
std::optional<LostState> find_later_pods(const std::string& data_dir, store::Revision revision) {
  LostState lost{"this server's node has seen them", 0, {}};
  for (const auto& [uid, pod] : kubelet::read_seen_pods(data_dir + "/kubelet")) {
    if (pod.revision <= revision) continue;
    lost.revision = std::max(lost.revision, pod.revision);
    lost.objects.push_back(membership::describe_key("/core/pods/" + pod.name));
  }
  return lost.objects.empty() ? std::nullopt : std::optional(std::move(lost));
}

}  // namespace

Task<Result<std::vector<LostState>>> Datastore::find_later_states() {
  SKIFF_CO_TRY(store::Revision revision, co_await store->barrier());
  if (database != nullptr) revision = database->revision_at_start();
  std::vector<LostState> found;
  for (const auto& feature : node_.features) {
    auto* const copies = dynamic_cast<membership::StateCopies*>(feature.get());
    if (copies == nullptr) continue;
    auto copy = co_await copies->find_later_copy(env_, &node_, store.get(), revision);
    if (copy) found.push_back(std::move(*copy));
  }
  auto pods =
      co_await env_.blocking->run([&] { return find_later_pods(node_.data_dir, revision); });
  if (pods) found.push_back(std::move(*pods));
  if (found.empty() || database != nullptr) co_return found;
  // The other servers may have written since the first barrier.
  SKIFF_CO_TRY(revision, co_await store->barrier());
  std::erase_if(found, [&](const LostState& state) { return state.revision <= revision; });
  co_return found;
}

Task<Result<void>> Datastore::announce_lost_state() {
  const std::string& data_dir = node_.data_dir;
  std::vector<LostState> found;
  if (compares_copies_) {
    SKIFF_CO_TRY(found, co_await find_later_states());
  }
  if (co_await env_.blocking->run([&] { return PendingRestore::exists(data_dir); })) {
    SKIFF_CO_CHECK(co_await store->barrier());
    const auto pending =
        co_await env_.blocking->run([&] { return PendingRestore::read(data_dir); });
    if (!pending.evidence.empty()) found.clear();  // it has all that they have
    found.push_back(pending.compare_with(*store));
  }
  if (!found.empty()) {
    const store::Revision known = std::ranges::max(found, {}, &LostState::revision).revision;
    SKIFF_CO_CHECK(co_await membership::announce_restore(env_, store.get(), known));
    log::warn("server", "announced a restore", {{"revision", store->revision()}});
  }
  compares_copies_ = false;
  if (found.empty()) co_return Result<void>();
  co_return co_await env_.blocking->run([&] {
    for (const LostState& lost : found) {
      if (!lost.evidence.empty())
        daemon::report_repair(data_dir, "state.db", membership::describe_lost_state(lost));
    }
    return PendingRestore::remove(data_dir);
  });
}

Task<void> Datastore::check_for_lost_state() {
  if (!has_database()) co_return;
  const Result<void> done = co_await announce_lost_state();
  if (!done) log::debug("server", "failed to check the state's age", {{"error", done.error()}});
}

Task<void> Datastore::watch_for_lost_state() {
  while (has_database()) {
    const bool is_due = compares_copies_ || PendingRestore::exists(node_.data_dir);
    if (is_due) {
      co_await check_for_lost_state();
      co_await env_.clock->sleep_for(1s);
    } else if (raft_log != nullptr) {
      co_await raft_log->status_changed();
    } else {
      break;
    }
  }
}

Task<void> Datastore::wait_until_overruled() {
  Signal never(env_.executor);
  if (raft_log == nullptr) co_await never.wait();
  while (!raft_log->status().overruled) co_await raft_log->status_changed();
}

}  // namespace skiff::server
