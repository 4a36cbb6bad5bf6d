#include "volumes/local_volumes.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "common/node_policy.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/volume_path.hpp"
#include "skiff/lib/base/log.hpp"
#include "volumes/layout.hpp"
#include "volumes/lost_volumes.hpp"
#include "volumes/storage_disks.hpp"
#include "volumes/volume_claims.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

constexpr const char* kFinalizer = wellknown::local_path::kProvisioner;
constexpr Duration kDirectoryCheckPeriod = 30s;
constexpr Duration kExpiryRetryPeriod = 10min;
constexpr Duration kPurgeTimeout = 1min;
constexpr Duration kCacheSyncTimeout = 3s;  // delays evictions

client::ListOptions volumes_on_node(const std::string& node) {
  return client::ListOptions{.label_selector =
                                 std::string(wellknown::local_path::kNode) + "=" + node};
}

// A volume that is deleted while it is bound keeps its data until its claim is gone.
bool awaits_release(corev1::PersistentVolume volume) {
  return volume.deleting() && volume.status().phase() != "Bound";
}

bool is_marked_missing(corev1::PersistentVolume volume) {
  return volume.annotations()[wellknown::local_path::kDirectory] == wellknown::local_path::kMissing;
}

// The retained data that these volumes can take back. A restored snapshot or an undo brings back a
// volume before its data is moved back, and that move can fail.
std::set<std::string> referenced_names(const std::vector<Ptr<corev1::PersistentVolume>>& volumes) {
  std::set<std::string> names;
  for (const auto& volume : volumes) {
    if (awaits_release(*volume)) continue;
    for (std::string& name : restorable_names(*volume)) names.insert(std::move(name));
  }
  return names;
}

// Blocks.
bool lacks_directory(corev1::PersistentVolume volume, const Result<CString>& path) {
  return !is_unused_volume(volume) && (!path || ::access(path->c_str(), F_OK) != 0);
}

struct DirectoryState {
  bool missing = false;
  bool restore_failed = false;
  bool created = false;  // for a shared volume that was unused
};

// Restores retained data, even if no pod uses the volume yet, or creates the directory of an unused
// shared volume. Blocks.
DirectoryState restore_directory(const std::string& storage, corev1::PersistentVolume volume,
                                 const Result<CString>& directory) {
  Result<void> restored = restore_volume(storage, volume);
  const bool creates = restored && is_unused_volume(volume) &&
                       volume.annotations().contains(wellknown::local_path::kShared);
  if (const std::string path = storage + "/" + volume.name();
      creates && ::access(path.c_str(), F_OK) != 0) {
    restored = make_directory(path, 0777, -1);
  }
  // If there is no such data, a pod that needs the volume reports that.
  const bool failed = !restored && restored.error().code != Code::not_found;
  if (failed) {
    log::warn("kubelet", "failed to restore a local volume; its data is kept",
              {{"volume", volume.name()}, {"error", restored.error()}});
  }
  if (const Result<void> recorded = record_volume_claim(storage, volume); !recorded)
    log::warn("kubelet", "failed to record a volume's claim", {{"error", recorded.error()}});
  return {lacks_directory(volume, directory), failed, creates && restored};
}

}  // namespace

std::set<std::string> Options::storage_dirs() const {
  std::set<std::string> all(class_storage_dirs.begin(), class_storage_dirs.end());
  all.insert({storage_dir, default_storage_dir});
  all.erase("");
  return all;
}

std::string storage_dir_of(const Options& options, corev1::PersistentVolume volume) {
  const std::string parent =
      std::filesystem::path(wellknown::volume_path(volume.spec())).parent_path();
  return options.storage_dirs().contains(parent) ? parent : options.storage_dir;
}

void restrict_storage_dir(const std::string& directory) {
  if (::chmod(directory.c_str(), 0700) == 0 || errno == ENOENT) return;
  const Error error = errno_error(errno, "failed to set the mode of " + directory);
  log::warn("kubelet", "local users may be able to read volumes", {{"error", error}});
}

Result<CString> host_volume_path(const Options& options, corev1::PersistentVolume volume) {
  using wellknown::local_path::kNode;
  if (!is_provisioned(volume))
    return CString::from(wellknown::volume_path(volume.spec()), "the path");
  std::filesystem::path storage = storage_dir_of(options, volume);
  if (const auto& owner = volume.labels()[kNode]; owner != options.node_name) {
    const bool shared =
        options.shares_storage && volume.annotations().contains(wellknown::local_path::kShared);
    if (!shared || !is_file_name(owner)) {
      return invalid(
          fmt::format("volume {} belongs to node \"{}\" (label {})", volume.name(), owner, kNode));
    }
    if (storage == options.storage_dir)
      storage = storage.parent_path().parent_path() / owner.view() / storage.filename();
  }
  return CString::from(storage.string() + "/" + volume.name(), "the path");
}

LocalVolumes::LocalVolumes(Env env, client::Client& client, const Options& options)
    : env_(env),
      client_(client),
      informers_(env, client),
      volumes_(client, informers_.get(client::resources::kPersistentVolumes,
                                      volumes_on_node(options.node_name))),
      options_(options),
      changed_(env.executor) {}

void LocalVolumes::start(TaskGroup& group) {
  if (options_.upstream_cluster) return;
  client::run_reconciler(env_, group, *this, informers_);
  informers_.start(group);
  for (const std::string& storage : options_.storage_dirs())
    group.spawn("released volumes", expire(storage));
  group.spawn("volume directories", check_directories());
}

Task<void> LocalVolumes::restrict_storage() {
  auto restrict = [root = options_.root_dir, all = options_.storage_dirs()]() -> Result<void> {
    for (const std::string& directory : all) {
      restrict_storage_dir(directory);
      if (const Result<void> mounted = require_storage_disk(root, directory); !mounted)
        log::warn("kubelet", "new volumes wait for their disk", {{"error", mounted.error()}});
    }
    return {};
  };
  IsolatedCalls calls(env_);
  const Result<void> done =
      co_await calls.run("chmod", IsolatedCalls::kNoLimit, std::move(restrict));
  if (!done) log::warn("kubelet", "failed to protect volumes", {{"error", done.error()}});
}

// One call checks all volumes, so an idle node starts one thread per period, or none.
Task<void> LocalVolumes::check_directories() {
  for (;;) {
    co_await env_.clock->sleep_for(kDirectoryCheckPeriod);
    std::vector<VolumePtr> live;
    std::vector<Result<CString>> paths;
    for (const VolumePtr& volume : volumes_.all()) {
      if (!volume->has_finalizer(kFinalizer) || awaits_release(*volume)) continue;
      live.push_back(volume);
      paths.push_back(host_volume_path(options_, *volume));
    }
    if (live.empty()) continue;
    auto compare = [live, paths]() -> Result<std::vector<VolumePtr>> {
      std::vector<VolumePtr> changed;
      for (std::size_t i = 0; i < live.size(); ++i) {
        const bool missing = lacks_directory(*live[i], paths[i]);
        if (missing != is_marked_missing(*live[i])) changed.push_back(live[i]);
      }
      return changed;
    };
    const Result<std::vector<VolumePtr>> changed =
        co_await storage_.run("check all", kVolumeCallTimeout, std::move(compare));
    // A hung directory must not hide the state of the others, so then each gets its own call.
    for (const VolumePtr& volume : changed ? *changed : live) queue_->add(volume->key());
  }
}

Task<Result<std::vector<ReleasedVolume>>> LocalVolumes::list_unreferenced(std::string storage,
                                                                          Offline offline) {
  auto list = [storage]() -> Result<std::vector<ReleasedVolume>> {
    return list_released_volumes(storage);
  };
  SKIFF_CO_TRY(std::vector<ReleasedVolume> released,
               co_await storage_.run("list " + storage, kVolumeCallTimeout, std::move(list)));
  if (released.empty()) co_return released;
  // The cache can be behind, for example until the watch notices that a snapshot was restored.
  const auto current =
      co_await with_timeout(*env_.clock, kCacheSyncTimeout, "listing PersistentVolumes",
                            volumes_.uncached().list("", volumes_on_node(options_.node_name)));
  if (!current && offline == Offline::fail) co_return current.error();
  if (offline == Offline::fail && current->resource_version == "0")
    co_return unavailable("the volumes are from the cache");
  const auto referenced = referenced_names(current ? current->items : volumes_.list());
  std::erase_if(released, [&](const ReleasedVolume& v) { return referenced.contains(v.name); });
  co_return released;
}

Task<bool> LocalVolumes::purge(std::string storage, std::string released_name) {
  // A PersistentVolume may have appeared since the caller listed the data.
  if (referenced_names(volumes_.list()).contains(released_name)) co_return false;
  const Result<void> removed = co_await storage_.run(
      fmt::format("purge {}/{}", storage, released_name), kPurgeTimeout,
      [storage, released_name] { return purge_released_volume(storage, released_name); });
  if (!removed) {
    log::warn("kubelet", "failed to remove the retained data of a deleted volume",
              {{"volume", released_name}, {"error", removed.error()}});
  }
  co_return removed.has_value();
}

Task<bool> LocalVolumes::purge_oldest(std::string storage) {
  if (!co_await volumes_.wait_synced(kCacheSyncTimeout)) co_return false;
  const auto released = co_await list_unreferenced(storage, Offline::use_cache);
  if (!released) {
    log::warn("kubelet", "failed to list retained volume data", {{"error", released.error()}});
    co_return false;
  }
  const TimePoint deadline = env_.clock->now() + kPurgeTimeout;
  for (const ReleasedVolume& volume : *released) {
    if (co_await purge(storage, volume.name)) co_return true;
    if (env_.clock->now() >= deadline) break;
  }
  co_return false;
}

void LocalVolumes::wake_expiry() {
  ++changes_;
  changed_.notify_all();
}

Task<void> LocalVolumes::expire(std::string storage) {
  const auto retention =
      std::chrono::duration_cast<std::chrono::seconds>(options_.deleted_volume_retention);
  co_await volumes_.wait_synced();
  for (;;) {
    const std::uint64_t seen = changes_;
    const Result<void> finished = co_await storage_.run(
        "finish purges " + storage, kPurgeTimeout, [storage] { return finish_purges(storage); });
    if (!finished) {
      log::warn("kubelet", "failed to remove the retained data of deleted volumes",
                {{"error", finished.error()}});
    }
    const auto released = co_await list_unreferenced(storage, Offline::fail);
    if (released && released->empty()) {
      nothing_retained_.insert(storage);
      while (changes_ == seen) co_await changed_.wait();
      nothing_retained_.erase(storage);
      continue;
    }
    if (!released) {
      log::warn("kubelet", "retained volume data does not expire for now",
                {{"error", released.error()}});
      co_await env_.clock->sleep_for(kExpiryRetryPeriod);
      continue;
    }
    for (const ReleasedVolume& volume : *released) {
      if (volume.released_at + retention >= env_.clock->wall()) break;
      co_await purge(storage, volume.name);
    }
    // The minimum delay applies when the oldest volume cannot be removed.
    const WallTime next =
        std::max<WallTime>(released->front().released_at + retention, env_.clock->wall() + 10s);
    if (changes_ == seen) co_await race(changed_.wait(), env_.clock->sleep_until_wall(next));
  }
}

void LocalVolumes::watch(client::WorkQueue& queue) {
  queue_ = &queue;
  volumes_.add_handler([this, &queue](const VolumePtr& previous, const VolumePtr& current) {
    if (current) queue.add(current->key());
    if (previous && (!current || restorable_names(*previous) != restorable_names(*current))) {
      wake_expiry();
    }
  });
}

Task<Result<client::Outcome>> LocalVolumes::reconcile(api::NamespacedName key) {
  const VolumePtr volume = volumes_.get(key);
  if (!volume->has_finalizer(kFinalizer)) co_return client::Outcome();
  if (!is_file_name(volume->name())) co_return invalid("the volume's name is not a file name");
  if (awaits_release(*volume)) co_return co_await release(volume);
  co_return co_await sync_directory(volume);
}

Task<Result<client::Outcome>> LocalVolumes::sync_directory(VolumePtr volume) {
  if (is_unused_volume(*volume) && volume->annotations().contains(wellknown::local_path::kShared))
    SKIFF_CO_CHECK(co_await take_lost_data(&client_, &storage_, &options_, volume));
  auto restore = [storage = storage_dir_of(options_, *volume), volume,
                  path = host_volume_path(options_, *volume)]() -> Result<DirectoryState> {
    return restore_directory(storage, *volume, path);
  };
  SKIFF_CO_TRY(
      const DirectoryState state,
      co_await storage_.run("restore " + volume->uid(), kVolumeCallTimeout, std::move(restore)));
  client::Outcome outcome;
  if (state.restore_failed) outcome.requeue_after = kDirectoryCheckPeriod;
  if (state.missing == is_marked_missing(*volume) && !state.created) co_return outcome;
  Document next(*volume);
  if (state.missing) {
    next.edit().metadata().annotations().set(wellknown::local_path::kDirectory,
                                             wellknown::local_path::kMissing);
  } else {
    next.edit().metadata().annotations().erase(wellknown::local_path::kDirectory);
  }
  SKIFF_CO_CHECK(co_await volumes_.update(std::move(next), &outcome));
  co_return outcome;
}

Task<Result<client::Outcome>> LocalVolumes::release(VolumePtr volume) {
  const bool retain = options_.deleted_volume_retention > Duration::zero() &&
                      !volume->annotations().contains(wellknown::local_path::kEphemeral);
  // As upstream, the data of a volume with the policy Retain outlives its PersistentVolume.
  const bool reclaim = volume->spec().persistent_volume_reclaim_policy() ==
                       corev1::PersistentVolumeReclaimPolicy::kDelete;
  if (reclaim) {
    const std::string recorded = wellknown::volume_path(volume->spec());
    if (!recorded.starts_with(storage_dir_of(options_, *volume) + "/")) {
      log::warn("kubelet", "any data at this path stays, because no storage flag names it",
                {{"volume", volume->name()}, {"path", recorded}});
    }
    // A call that has timed out could still move the data back.
    SKIFF_CO_CHECK(co_await storage_.drain("restore " + volume->uid(), kVolumeCallTimeout));
    auto work = [storage = storage_dir_of(options_, *volume), volume, retain] {
      return release_volume(storage, *volume, retain);
    };
    SKIFF_CO_CHECK(
        co_await storage_.run("release " + volume->uid(), kVolumeCallTimeout, std::move(work)));
  }
  auto forget = [storage = storage_dir_of(options_, *volume), name = std::string(volume->name())] {
    return forget_volume_claim(storage, name);
  };
  SKIFF_CO_CHECK(
      co_await storage_.run("forget " + volume->uid(), kVolumeCallTimeout, std::move(forget)));
  wake_expiry();
  client::Outcome outcome;
  SKIFF_CO_CHECK(co_await volumes_.remove_finalizer(volume, kFinalizer, &outcome));
  log::info("kubelet", "released local volume",
            {{"volume", volume->name()}, {"retained", retain || !reclaim}});
  co_return outcome;
}

}  // namespace skiff::kubelet
