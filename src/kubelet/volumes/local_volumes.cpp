#include "volumes/local_volumes.hpp"

#include <unistd.h>

#include <algorithm>

#include "skiff/api/local_path.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/base/log.hpp"
#include "volumes/released_volumes.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

using api::ObjectPtr;
using api::Value;
using client::resources::kPersistentVolumes;

constexpr const char* kFinalizer = api::local_path::kProvisioner;
constexpr Duration kDirectoryCheckPeriod = 30s;
constexpr Duration kPurgeLimit = 1min;
constexpr Duration kSyncLimit = 3s;  // delays evictions

client::ListOptions on_node(const std::string& node) {
  client::ListOptions options;
  options.label_selector = "skiff.io/node=" + node;
  return options;
}

bool has_finalizer(const api::Object& volume) {
  return std::ranges::count(volume.metadata()["finalizers"].items(), Value(kFinalizer)) != 0;
}

// A volume that is deleted while it is bound keeps its data until its claim is gone.
bool awaits_release(const api::Object& volume) {
  return volume.deleting() &&
         api::corev1::PersistentVolume(volume.root()).status().phase() != "Bound";
}

// Restores retained data, even if no pod uses the volume yet. Returns true if the
// volume has lost its directory. Blocks.
bool lacks_directory(const std::string& storage, const api::Object& volume) {
  const Result<void> restored = restore_volume(storage, volume);
  // If there is no such data, a pod that needs the volume reports that.
  if (!restored && restored.error().code != Code::not_found) {
    log::warn("kubelet", "failed to restore a local volume; its data is kept",
              {{"volume", volume.name()}, {"error", restored.error()}});
  }
  // The path differs from the one in `storage` if the data directory was moved.
  const std::string& path = api::corev1::PersistentVolume(volume.root()).spec().local().path();
  return !is_unused_volume(volume) && ::access(path.c_str(), F_OK) != 0;
}

}  // namespace

LocalVolumes::LocalVolumes(Env env, client::Client& client, const Options& options)
    : env_(env),
      client_(client),
      informers_(env, client),
      volumes_(informers_.get(kPersistentVolumes, on_node(options.node_name))),
      options_(options),
      changed_(env.executor) {}

void LocalVolumes::start(TaskGroup& group) {
  client::run_reconciler(env_, group, *this, informers_);
  informers_.start(group);
  group.spawn("released volumes", expire());
}

// A restored snapshot or an undo brings back a volume before its data is moved back, and that move
// can fail.
bool LocalVolumes::is_referenced(const std::string& released_name) const {
  return std::ranges::any_of(volumes_.all(), [&](const auto& entry) {
    const api::Object& volume = *entry.second;
    return !awaits_release(volume) &&
           std::ranges::count(restorable_names(volume), released_name) > 0;
  });
}

Task<Result<std::vector<ReleasedVolume>>> LocalVolumes::list_unreferenced() {
  auto list = [dir = options_.storage_dir]() -> Result<std::vector<ReleasedVolume>> {
    return list_released_volumes(dir);
  };
  auto listing = storage_.run("list", kVolumeCallLimit, std::move(list));
  SKIFF_CO_TRY(std::vector<ReleasedVolume> released, co_await std::move(listing));
  std::erase_if(released, [this](const ReleasedVolume& v) { return is_referenced(v.name); });
  co_return released;
}

Task<bool> LocalVolumes::purge(std::string released_name) {
  if (is_referenced(released_name)) co_return false;  // since it was listed
  auto remove = [dir = options_.storage_dir, released_name] {
    return purge_released_volume(dir, released_name);
  };
  auto removing = storage_.run("purge " + released_name, kPurgeLimit, std::move(remove));
  const Result<void> removed = co_await std::move(removing);
  if (!removed) {
    log::warn("kubelet", "failed to remove the retained data of a deleted volume",
              {{"volume", released_name}, {"error", removed.error()}});
  }
  co_return removed.has_value();
}

Task<bool> LocalVolumes::purge_oldest() {
  if (!volumes_.synced()) co_await race(volumes_.wait_synced(), env_.clock->sleep_for(kSyncLimit));
  if (!volumes_.synced()) co_return false;
  const Result<std::vector<ReleasedVolume>> released = co_await list_unreferenced();
  if (!released) co_return false;
  const TimePoint end = env_.clock->now() + kPurgeLimit;
  for (const ReleasedVolume& volume : *released) {
    Task<bool> purging = purge(volume.name);
    if (co_await std::move(purging)) co_return true;
    if (env_.clock->now() >= end) break;
  }
  co_return false;
}

void LocalVolumes::wake_expiry() {
  ++changes_;
  changed_.notify_all();
}

Task<void> LocalVolumes::expire() {
  const auto retention =
      std::chrono::duration_cast<std::chrono::seconds>(options_.deleted_volume_retention);
  co_await volumes_.wait_synced();
  for (;;) {
    const std::uint64_t seen = changes_;
    auto finish = [dir = options_.storage_dir] { return finish_purges(dir); };
    auto finishing = storage_.run("finish purges", kPurgeLimit, std::move(finish));
    const Result<void> finished = co_await std::move(finishing);
    if (!finished) {
      log::warn("kubelet", "failed to remove the retained data of deleted volumes",
                {{"error", finished.error()}});
    }
    const Result<std::vector<ReleasedVolume>> released = co_await list_unreferenced();
    if (released && released->empty()) {
      while (changes_ == seen) co_await changed_.wait();
      continue;
    }
    // The minimum delay applies when the oldest volume cannot be removed.
    WallTime next = env_.clock->wall() + 10s;
    if (released) {
      for (const ReleasedVolume& volume : *released) {
        if (volume.released_at + retention >= env_.clock->wall()) break;
        Task<bool> purging = purge(volume.name);
        co_await std::move(purging);
      }
      next = std::max<WallTime>(released->front().released_at + retention, next);
    }
    co_await env_.clock->sleep_until_wall(next);
  }
}

void LocalVolumes::watch(client::WorkQueue& queue) {
  volumes_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
    if (current) queue.add(current->key());
    if (previous && (!current || restorable_names(*previous) != restorable_names(*current))) {
      wake_expiry();
    }
  });
}

Task<Result<client::Outcome>> LocalVolumes::reconcile(api::NamespacedName key) {
  client::Outcome outcome;
  const ObjectPtr volume = volumes_.get(key);
  if (!volume || !has_finalizer(*volume)) co_return outcome;
  const std::string& directory = options_.storage_dir;
  const client::Ref at = kPersistentVolumes.at(key);
  Value next = volume->root();
  if (!awaits_release(*volume)) {
    using namespace api::local_path;
    auto check = [=]() -> Result<bool> { return lacks_directory(directory, *volume); };
    auto checking =
        storage_.run("check " + volume->uid(), IsolatedCalls::kNoLimit, std::move(check));
    SKIFF_CO_TRY(const bool missing, co_await std::move(checking));
    outcome.requeue_after = kDirectoryCheckPeriod;
    if (missing == (volume->annotations()[kDirectory].as_string() == kMissing)) co_return outcome;
    if (missing) {
      next.member("metadata").member("annotations").set(kDirectory, kMissing);
    } else {
      next.member("metadata").member("annotations").erase(kDirectory);
    }
    SKIFF_CO_TRY(const ObjectPtr marked, co_await client_.update(at, std::move(next)));
    outcome.wrote(volumes_, *marked);
    co_return outcome;
  }
  const auto spec = api::corev1::PersistentVolume(volume->root()).spec();
  const bool retain = options_.deleted_volume_retention > Duration::zero() &&
                      !volume->annotations().has(api::local_path::kEphemeral);
  // As upstream, the data of a volume with the policy Retain outlives its PersistentVolume.
  const bool reclaim = spec.persistent_volume_reclaim_policy().str() == "Delete";
  if (reclaim) {
    auto release = [=] { return release_volume(directory, *volume, retain); };
    auto releasing =
        storage_.run("release " + volume->uid(), IsolatedCalls::kNoLimit, std::move(release));
    SKIFF_CO_CHECK(co_await std::move(releasing));
  }
  wake_expiry();
  auto& finalizers = next.member("metadata").member("finalizers").mutable_items();
  std::erase_if(finalizers, [](const Value& f) { return f.as_string() == kFinalizer; });
  const bool last = finalizers.empty();
  const auto written = co_await client_.update(at, std::move(next));
  if (!written && written.error().code != Code::not_found) co_return written.error();
  if (written && !last) outcome.wrote(volumes_, **written);
  if (written && last) outcome.removed(volumes_, *volume);
  log::info("kubelet", "released local volume",
            {{"volume", key.name}, {"retained", retain || !reclaim}});
  co_return outcome;
}

}  // namespace skiff::kubelet
