// Releases this node's local-path directories when their PersistentVolume is deleted, expires the
// retained data, and reports directories that are missing. The directories are created on first use
// by a pod (persistent_volumes.cpp).
#pragma once

#include <set>
#include <string>

#include "skiff/api/client/cached_resource.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "volumes/released_volumes.hpp"

namespace skiff::kubelet {

// Which of Options::storage_dirs() holds a provisioned volume: the one in its spec, or else
// storage_dir, because the data directory may have been moved. Pure.
std::string storage_dir_of(const Options& options, corev1::PersistentVolume volume);
// Volumes are writable by everyone, for the pods' users. So this denies local users access to a
// storage directory, even if it is a link to another disk. Logs a failure. Blocks.
void restrict_storage_dir(const std::string& directory);

// The path of a `local` or `hostPath` volume on this node. The spec of a provisioned volume repeats
// what some node has reported, so its path is derived from its name instead, and another node's
// volume is refused. Pure.
Result<CString> host_volume_path(const Options& options, corev1::PersistentVolume volume);

class LocalVolumes final : public client::Reconciler {
 public:
  LocalVolumes(Env env, client::Client& client, const Options& options);

  // *this outlives the group.
  void start(TaskGroup& group);

  // Calls restrict_storage_dir() and require_storage_disk() for each storage directory.
  Task<void> restrict_storage();

  // Removes the oldest retained data in this storage directory that no PersistentVolume names.
  // Returns false if there is none, or if the node's PersistentVolumes are not known within a few
  // seconds.
  Task<bool> purge_oldest(std::string storage);
  // False if the node has no volumes, and this storage directory no retained data.
  bool may_have_data(const std::string& storage) const {
    return !nothing_retained_.contains(storage) || volumes_.size() != 0;
  }

  std::string_view name() const override { return "local volumes"; }
  void watch(client::WorkQueue& queue) override;
  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override;

 private:
  using VolumePtr = Ptr<corev1::PersistentVolume>;
  // Restores the volume's retained data, and records on the volume whether it has a directory.
  Task<Result<client::Outcome>> sync_directory(VolumePtr volume);
  // Reclaims the data of a deleted volume, and removes the finalizer.
  Task<Result<client::Outcome>> release(VolumePtr volume);
  // Periodically enqueues the volumes whose directory has disappeared or reappeared.
  Task<void> check_directories();
  Task<void> expire(std::string storage);
  // What to do if the API server does not answer.
  enum class Offline { fail, use_cache };
  // The retained data that no PersistentVolume names, oldest first. Requires a synced cache.
  Task<Result<std::vector<ReleasedVolume>>> list_unreferenced(std::string storage, Offline offline);
  // Logs a failure. Returns true if the data is gone.
  Task<bool> purge(std::string storage, std::string released_name);
  void wake_expiry();

  Env env_;
  client::Client& client_;
  client::InformerFactory informers_;
  client::CachedResource<corev1::PersistentVolume> volumes_;
  const Options& options_;
  client::WorkQueue* queue_ = nullptr;      // set by watch()
  std::uint64_t changes_ = 0;               // counts what may have added unreferenced data
  std::set<std::string> nothing_retained_;  // storage directories
  Signal changed_;
  IsolatedCalls storage_{env_};  // the storage directory may be a network mount
};

}  // namespace skiff::kubelet
