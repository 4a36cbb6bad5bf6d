// pods/log: looks up the pod and streams the log from its kubelet.
#pragma once

#include "proxy/kubelet_client.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

class PodLogHandler {
 public:
  PodLogHandler(Env env, registry::Registry& registry, const KubeletClient& kubelets)
      : env_(env), registry_(registry), kubelets_(kubelets) {}

  Task<Result<void>> serve(Context* c, http::Exchange* exchange);

 private:
  Task<Result<void>> serve_websocket(Context* c, http::ResponseStream* log,
                                     http::Exchange* exchange);

  Env env_;
  registry::Registry& registry_;
  const KubeletClient& kubelets_;
};

}  // namespace skiff::apiserver
