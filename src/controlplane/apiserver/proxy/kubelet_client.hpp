// The API server's connection to kubelets and pods, shared by logs, exec, attach, port-forward and
// proxy.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "skiff/api/views/core.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"

namespace skiff::apiserver {

// Subresources that connect the client with something outside the API.
bool is_connect_subresource(std::string_view subresource);

// Selects a container of `pod`. Fails with bad_request if it does not exist or the choice is
// ambiguous.
Result<std::string> choose_container(api::corev1::Pod pod, std::string_view requested);

// Returns the node's InternalIP, ExternalIP or Hostname, in this order; IPv6 in brackets.
// Fails with unavailable if it has none yet.
Result<std::string> node_address(api::corev1::Node node);
// Returns the port of the node's kubelet, or the default port if it has reported none.
std::int64_t kubelet_port(api::corev1::Node node);

class KubeletClient {
 public:
  // Where to reach a kubelet. Keep `client` until the request has returned.
  struct Endpoint {
    std::string url;  // without a path
    std::shared_ptr<http::Client> client;
  };

  KubeletClient(Env env, registry::Registry& registry, const Options& options)
      : env_(env),
        registry_(registry),
        isolated_(options.isolated),
        tls_(options.kubelet_tls),
        tunnel_(options.tunnel_endpoint),
        own_node_(options.own_node) {}

  // Fail with unavailable unless enabled().
  Result<Endpoint> for_node(const std::string& node_name) const;
  Result<Endpoint> for_pod(api::corev1::Pod pod) const;
  // For insecureSkipTLSVerifyBackend: the same, but the kubelet's certificate is not checked.
  Result<Endpoint> unverified_for_pod(api::corev1::Pod pod) const;
  bool enabled() const noexcept { return !isolated_ && !tls_.ca_pem.empty(); }
  bool isolated() const noexcept { return isolated_; }  // see Options::isolated
  void set_tls(http::TlsClientOptions tls);
  void set_own(http::Connector connector);
  // Returns "" if `node` is directly reachable; see Options::tunnel_endpoint.
  std::string tunnel_endpoint(const std::string& node, const std::string& target) const {
    return tunnel_ ? tunnel_(node, target) : "";
  }

 private:
  http::ClientOptions options_for(const std::string& node_name) const;
  Result<std::string> url_for_node(const std::string& node_name) const;

  Env env_;
  registry::Registry& registry_;
  bool isolated_;
  http::TlsClientOptions tls_;
  mutable std::map<std::string, std::shared_ptr<http::Client>> clients_;  // a cache, by node
  decltype(Options::tunnel_endpoint) tunnel_;
  std::string own_node_;
  http::Connector own_connector_;
};

}  // namespace skiff::apiserver
