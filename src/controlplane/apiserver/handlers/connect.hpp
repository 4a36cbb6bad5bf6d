// pods/exec, pods/attach and pods/portforward. Forwards the client's upgrade to the pod's kubelet,
// then relays the two connections without interpreting them.
#pragma once

#include "proxy/kubelet_client.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

// Runs admission webhooks and policies for a CONNECT operation, including proxy requests.
Task<Result<void>> admit_connection(registry::Registry& registry, Context& c);

class ConnectHandler {
 public:
  ConnectHandler(Env env, registry::Registry& registry, const KubeletClient& kubelets)
      : env_(env), registry_(registry), kubelets_(kubelets) {}

  // Frees `context` once the connection is upgraded.
  Task<Result<void>> serve(std::unique_ptr<Context>* context, http::Exchange* exchange);

 private:
  Result<KubeletClient::Endpoint> endpoint_for(const Context& c) const;

  Env env_;
  registry::Registry& registry_;
  const KubeletClient& kubelets_;
};

}  // namespace skiff::apiserver
