// Releases this node's local-path directories when their PersistentVolume is deleted, expires the
// retained data, and reports directories that are missing. The directories are created on first use
// by a pod (persistent_volumes.cpp).
#pragma once

#include <string>

#include "skiff/base/isolated_calls.hpp"
#include "skiff/client/reconcile.hpp"
#include "skiff/kubelet/kubelet.hpp"
#include "volumes/released_volumes.hpp"

namespace skiff::kubelet {

class LocalVolumes final : public client::Reconciler {
 public:
  LocalVolumes(Env env, client::Client& client, const Options& options);

  // *this outlives the group.
  void start(TaskGroup& group);

  // Removes the oldest retained data that no PersistentVolume names. Returns false if there is
  // none, or if the node's PersistentVolumes are not known within a few seconds.
  Task<bool> purge_oldest();

  std::string_view name() const override { return "local volumes"; }
  void watch(client::WorkQueue& queue) override;
  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override;

 private:
  Task<void> expire();
  // The retained data that no PersistentVolume names, oldest first. Requires a synced cache.
  Task<Result<std::vector<ReleasedVolume>>> list_unreferenced();
  bool is_referenced(const std::string& released_name) const;
  // Logs a failure. Returns true if the data is gone.
  Task<bool> purge(std::string released_name);
  void wake_expiry();

  Env env_;
  client::Client& client_;
  client::InformerFactory informers_;
  client::Informer& volumes_;
  const Options& options_;
  std::uint64_t changes_ = 0;  // counts what may have added unreferenced data
  Signal changed_;
  IsolatedCalls storage_{env_};  // the storage directory may be a network mount
};

}  // namespace skiff::kubelet
