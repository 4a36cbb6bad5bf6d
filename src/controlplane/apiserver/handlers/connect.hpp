// pods/exec, pods/attach and pods/portforward. Forwards the client's upgrade to the pod's kubelet,
// then relays the two connections without interpreting them.
#pragma once

#include "proxy/kubelet_client.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

// Runs admission webhooks and policies for a CONNECT operation, including proxy requests.
// Returns the admitted options, such as a PodExecOptions, which take the place of those in the URL.
Task<Result<api::Value>> admit_connection(registry::Registry* registry, Context* c);

class ConnectHandler {
 public:
  ConnectHandler(Env env, registry::Registry& registry, const KubeletClient& kubelets)
      : env_(env), registry_(registry), kubelets_(kubelets) {}

  // Frees `context` once the connection is upgraded.
  Task<Result<void>> serve(std::unique_ptr<Context>* context, api::Value options,
                           http::Exchange* exchange);

 private:
  Result<KubeletClient::Endpoint> endpoint_for(const Context& c, const api::Value& options) const;

  Env env_;
  registry::Registry& registry_;
  const KubeletClient& kubelets_;
};

}  // namespace skiff::apiserver
