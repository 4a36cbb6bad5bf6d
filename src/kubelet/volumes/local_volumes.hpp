// Releases this node's local-path directories when their PersistentVolume is deleted, expires the
// retained data, and reports directories that are missing. The directories are created on first use
// by a pod (persistent_volumes.cpp).
#pragma once

#include <string>

#include "skiff/base/isolated_calls.hpp"
#include "skiff/client/reconcile.hpp"
#include "skiff/kubelet/kubelet.hpp"

namespace skiff::kubelet {

class LocalVolumes final : public client::Reconciler {
 public:
  LocalVolumes(Env env, client::Client& client, const Options& options);

  // *this outlives the group.
  void start(TaskGroup& group);

  std::string_view name() const override { return "local volumes"; }
  void watch(client::WorkQueue& queue) override;
  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override;

 private:
  Task<void> expire();

  Env env_;
  client::Client& client_;
  client::InformerFactory informers_;
  client::Informer& volumes_;
  const Options& options_;
  std::uint64_t releases_ = 0;
  Signal released_;
  IsolatedCalls storage_{env_};  // the storage directory may be a network mount
};

}  // namespace skiff::kubelet
