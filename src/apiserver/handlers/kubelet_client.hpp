// The API server's connection to kubelets and pods, shared by logs, exec, attach, port-forward and
// proxy.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/value.hpp"
#include "skiff/apiserver/apiserver.hpp"

namespace skiff::apiserver {

// Subresources that connect the client with something outside the API.
bool is_connected(std::string_view subresource);

// Selects a container of `pod`. Fails with bad_request if it does not exist or the choice is
// ambiguous.
Result<std::string> choose_container(const api::Value& pod, std::string_view requested);

// Returns the node's InternalIP, ExternalIP or Hostname, in this order; IPv6 in brackets.
// unavailable when it has none yet.
Result<std::string> node_address(const api::Value& node);
// The port of its kubelet.
std::int64_t kubelet_port(const api::Value& node);

class KubeletClient {
 public:
  KubeletClient(registry::Registry& registry, const Options& options)
      : registry_(registry),
        client_(options.nodes),
        tunnel_(options.way),
        own_node_(options.own_node),
        own_node_address_(options.own_node_address) {}

  // Return https://ADDRESS:PORT of the kubelet. Fail with unavailable if client() is null.
  Result<std::string> url_for_node(const std::string& node_name) const;
  Result<std::string> url_for_pod(const api::Value& pod) const;
  http::Client* client() const noexcept { return client_; }
  // Returns "" if `node` is directly reachable; see Options::way.
  std::string tunnel_endpoint(const std::string& node, const std::string& target) const {
    return tunnel_ ? tunnel_(node, target) : "";
  }

 private:
  registry::Registry& registry_;
  http::Client* client_;
  decltype(Options::way) tunnel_;
  std::string own_node_;
  std::string own_node_address_;
};

}  // namespace skiff::apiserver
