#include "proxy/kubelet_client.hpp"

#include "skiff/api/helpers/views.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/lib/base/ip_address.hpp"

namespace skiff::apiserver {

using api::corev1::Node;
using api::corev1::Pod;

bool is_connect_subresource(std::string_view subresource) {
  return subresource == "exec" || subresource == "attach" || subresource == "portforward" ||
         subresource == "proxy";
}

Result<std::string> choose_container(Pod pod, std::string_view requested) {
  const auto& name = pod.name();
  const auto containers = pod.spec().containers();
  if (requested.empty() && containers.size() == 1) return containers[0].name();
  std::string names;
  for (const auto list : api::container_lists(pod.spec())) {
    for (const auto container : list) {
      if (!requested.empty() && container.name() == requested) return container.name();
      names += (names.empty() ? "" : " ") + container.name();
    }
  }
  if (requested.empty()) {
    return Error{Code::bad_request, "a container name must be specified for pod " + name +
                                        ", choose one of: [" + names + "]"};
  }
  return bad_request("container " + std::string(requested) + " is not valid for pod " + name);
}

Result<std::string> node_address(Node node) {
  for (const std::string_view type : {"InternalIP", "ExternalIP", "Hostname"}) {
    for (const auto a : node.status().addresses()) {
      const auto& address = a.address();
      if (a.type() != type || address.empty()) continue;
      return bracket_host(address);
    }
  }
  return Error{Code::unavailable, "node " + node.name() + " has no address yet"};
}

std::int64_t kubelet_port(Node node) {
  constexpr std::int64_t kDefault = 10250;
  const std::int64_t port = node.status().daemon_endpoints().kubelet_endpoint().port();
  return port != 0 ? port : kDefault;
}

Result<std::string> KubeletClient::url_for_node(const std::string& node_name) const {
  if (isolated_) return isolation_error();
  if (!enabled()) return Error{Code::unavailable, "this server cannot reach the nodes"};
  SKIFF_TRY(const registry::ItemPtr item,
            registry_.get({api::find_resource("", "v1", "nodes"), "", node_name, ""}));
  const api::Ptr<Node> node(registry::object_of(item));
  if (wellknown::is_virtual(node->json())) {
    return Error{Code::bad_request, "node " + node_name +
                                        " is virtual: its pods have no processes, and so no "
                                        "logs, ports or shells"};
  }
  if (node_name == own_node_ && own_connector_) return std::string("http://localhost");
  const std::string tunnel = tunnel_endpoint(node_name, "");
  if (!tunnel.empty()) return "https://" + tunnel;
  SKIFF_TRY(const std::string address, node_address(*node));
  return fmt::format("https://{}:{}", address, kubelet_port(*node));
}

http::ClientOptions KubeletClient::options_for(const std::string& node_name) const {
  http::ClientOptions options;
  options.tls = tls_;
  // A node reports its own address and port, so only the name in the certificate identifies it.
  options.tls.server_name = node_name;
  if (node_name == own_node_) options.connector = own_connector_;
  // Each read is passed to a connection thread, which charges it to a client that stalls.
  options.upgraded_read_bytes = 256 * 1024;
  return options;
}

Result<KubeletClient::Endpoint> KubeletClient::for_node(const std::string& node_name) const {
  constexpr std::size_t kMaxClients = 512;
  SKIFF_TRY(std::string url, url_for_node(node_name));
  if (!clients_.contains(node_name)) {
    if (clients_.size() >= kMaxClients) clients_.erase(clients_.begin());
    clients_[node_name] = std::make_shared<http::Client>(env_, options_for(node_name));
  }
  return Endpoint{std::move(url), clients_[node_name]};
}

void KubeletClient::set_own(http::Connector connector) {
  own_connector_ = std::move(connector);
  clients_.erase(own_node_);
}

void KubeletClient::set_tls(http::TlsClientOptions tls) {
  tls_ = std::move(tls);
  clients_.clear();
}

Result<KubeletClient::Endpoint> KubeletClient::for_pod(Pod pod) const {
  const auto& node = pod.spec().node_name();
  if (node.empty()) {
    return Error{Code::bad_request, "pod " + pod.name() + " does not have a host assigned"};
  }
  return for_node(node);
}

Result<KubeletClient::Endpoint> KubeletClient::unverified_for_pod(Pod pod) const {
  SKIFF_TRY(Endpoint endpoint, for_pod(pod));
  http::ClientOptions options = options_for(pod.spec().node_name());
  options.tls.insecure_skip_verify = true;
  endpoint.client = std::make_shared<http::Client>(env_, std::move(options));
  return endpoint;
}

}  // namespace skiff::apiserver
