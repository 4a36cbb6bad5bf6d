// A pod can vanish from the API without having been deleted, when the servers go back to a snapshot
// or an older copy, or salvage their database. Its emptyDir volumes then move to ROOT/lost/UID,
// where they stay until the administrator removes them.
#pragma once

#include "common/pod.hpp"
#include "skiff/api/client/client.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "skiff/node/kubelet/seen_pods.hpp"

namespace skiff::kubelet {

class LostPods {
 public:
  // `client` and `options` outlive this.
  LostPods(Env env, client::Client& client, const Options& options)
      : env_(env), client_(client), options_(options) {}

  // `check` returns whether the Node is known to be deleted, rather than lost. `warn` makes an
  // Event of the Node.
  void set_node(std::function<bool()> check, std::function<void(std::string)> warn) {
    is_node_deleted_ = std::move(check);
    warn_ = std::move(warn);
  }

  // Call when the pod's volumes are set up. A failure is logged.
  Task<void> record(PodPtr pod);

  // Call before removing the volumes of a pod that has vanished, and retry after a failure. Needs
  // the API only if the pod has data. `last` is the last version that this kubelet saw, if any.
  Task<Result<void>> keep_data_if_lost(std::string uid, PodPtr last = nullptr);

 private:
  enum class Fate : std::uint8_t { deleted, lost, unknown };
  Task<Result<Fate>> find_fate(std::string uid, SeenPod seen, std::int64_t cluster_revision);

  Env env_;
  client::Client& client_;
  const Options& options_;
  std::function<bool()> is_node_deleted_ = [] { return false; };
  std::function<void(std::string)> warn_ = [](const std::string&) {};
  Mutex mutex_{env_.executor};
};

}  // namespace skiff::kubelet
