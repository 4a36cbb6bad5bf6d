// Removes this node's local-path directories when their PersistentVolume is deleted. They are
// created on first use by a pod (persistent_volumes.cpp).
#pragma once

#include <string>

#include "skiff/client/reconcile.hpp"

namespace skiff::kubelet {

class LocalVolumes final : public client::Reconciler {
 public:
  LocalVolumes(Env env, client::Client& client, const std::string& node, std::string directory);

  // *this outlives the group.
  void start(TaskGroup& group);

  std::string_view name() const override { return "local volumes"; }
  void watch(client::WorkQueue& queue) override;
  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override;

 private:
  Env env_;
  client::Client& client_;
  client::InformerFactory informers_;
  client::Informer& volumes_;
  std::string directory_;
};

}  // namespace skiff::kubelet
