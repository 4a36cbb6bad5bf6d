// A pod can vanish from the API without having been deleted, when the servers go back to a snapshot
// or salvage their database. Its emptyDir volumes then move to ROOT/lost/UID, where they stay until
// the administrator removes them.
#pragma once

#include "skiff/api/client/client.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

class LostPods {
 public:
  // `client` and `options` outlive this.
  LostPods(Env env, client::Client& client, const Options& options)
      : env_(env), client_(client), options_(options) {}

  // `check` returns whether the Node is known to be deleted, rather than lost.
  void set_node_check(std::function<bool()> check) { is_node_deleted_ = std::move(check); }

  // Call before removing the volumes of a pod that has vanished, and retry after a failure. Needs
  // the API only if the pod has data.
  Task<Result<void>> keep_data_if_lost(std::string uid);

 private:
  Env env_;
  client::Client& client_;
  const Options& options_;
  std::function<bool()> is_node_deleted_ = [] { return false; };
  Mutex mutex_{env_.executor};
};

}  // namespace skiff::kubelet
