// The proxy subresources: any HTTP request to a pod, a service's pods or a node, through the API.
#pragma once

#include "proxy/kubelet_client.hpp"
#include "request/context.hpp"

namespace skiff::apiserver {

class ProxyHandler {
 public:
  ProxyHandler(Env env, registry::Registry& registry, const KubeletClient& kubelets)
      : env_(env), registry_(registry), kubelets_(kubelets) {}

  // Frees `context` once the connection is upgraded.
  Task<Result<void>> serve(std::unique_ptr<Context>* context, api::Value options,
                           http::Exchange* exchange);

 private:
  // Returns the proxy target for a pod, Service or node: "http://10.42.0.7:80".
  Result<std::string> pod_url(const Context& c) const;
  Result<std::string> service_url(const Context& c) const;
  Result<std::string> node_url(const Context& c, std::shared_ptr<http::Client>* kubelet);
  bool is_pod_address(const std::string& ns, api::corev1::EndpointAddress address) const;
  http::Client& pod_client();

  Env env_;
  registry::Registry& registry_;
  const KubeletClient& kubelets_;
  std::unique_ptr<http::Client> pod_client_;  // created on first use
};

// The decoded path that a proxy request asks of its backend. It may be empty.
Result<std::string> proxied_path(const Context& c);

}  // namespace skiff::apiserver
