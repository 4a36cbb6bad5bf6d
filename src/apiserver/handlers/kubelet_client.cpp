#include "handlers/kubelet_client.hpp"

#include "skiff/wellknown/simulated_node.hpp"

namespace skiff::apiserver {

using api::Value;

bool is_connected(std::string_view subresource) {
  return subresource == "exec" || subresource == "attach" || subresource == "portforward" ||
         subresource == "proxy";
}

Result<std::string> choose_container(const Value& pod, std::string_view requested) {
  const std::string& name = pod["metadata"]["name"].as_string();
  const Value& spec = pod["spec"];
  const auto containers = spec["containers"].items();
  if (requested.empty() && containers.size() == 1) return containers.front()["name"].as_string();
  std::string names;
  for (const std::string_view list : {"initContainers", "containers", "ephemeralContainers"}) {
    for (const Value& c : spec[list].items()) {
      const std::string& container = c["name"].as_string();
      if (!requested.empty() && container == requested) return container;
      names += (names.empty() ? "" : " ") + container;
    }
  }
  if (requested.empty()) {
    return Error{Code::bad_request, "a container name must be specified for pod " + name +
                                        ", choose one of: [" + names + "]"};
  }
  return Error{Code::bad_request,
               "container " + std::string(requested) + " is not valid for pod " + name};
}

Result<std::string> node_address(const Value& node) {
  for (const std::string_view type : {"InternalIP", "ExternalIP", "Hostname"}) {
    for (const Value& a : node["status"]["addresses"].items()) {
      const std::string& address = a["address"].as_string();
      if (a["type"].as_string() != type || address.empty()) continue;
      return address.find(':') == std::string::npos ? address : "[" + address + "]";
    }
  }
  return Error{Code::unavailable,
               "node " + node["metadata"]["name"].as_string() + " has no address yet"};
}

std::int64_t kubelet_port(const Value& node) {
  constexpr std::int64_t kTypical = 10250;
  return node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_int(kTypical);
}

Result<std::string> KubeletClient::url_for_node(const std::string& node_name) const {
  if (!enabled()) return Error{Code::unavailable, "this server cannot reach the nodes"};
  SKIFF_TRY(const registry::ItemPtr item,
            registry_.get({api::find_resource("", "v1", "nodes"), "", node_name, ""}));
  const registry::ObjectPtr node = registry::object_of(item);
  if (wellknown::is_simulated(node->root())) {
    return Error{Code::bad_request, "node " + node_name +
                                        " is simulated: its pods have no processes, and so no "
                                        "logs, ports or shells"};
  }
  const std::string port = std::to_string(kubelet_port(node->root()));
  if (node_name == own_node_ && !own_node_address_.empty()) {
    const std::string& own = own_node_address_;
    const std::string host = own.find(':') == std::string::npos ? own : "[" + own + "]";
    return "https://" + host + ":" + port;
  }
  const std::string tunnel = tunnel_endpoint(node_name, "");
  if (!tunnel.empty()) return "https://" + tunnel;
  SKIFF_TRY(const std::string address, node_address(node->root()));
  return "https://" + address + ":" + port;
}

// A node reports its own address and port, so only the name in the certificate identifies it.
Result<KubeletClient::Endpoint> KubeletClient::for_node(const std::string& node_name) const {
  constexpr std::size_t kMaxClients = 512;
  SKIFF_TRY(std::string url, url_for_node(node_name));
  if (!clients_.contains(node_name)) {
    if (clients_.size() >= kMaxClients) clients_.erase(clients_.begin());
    http::ClientOptions options;
    options.tls = tls_;
    options.tls.server_name = node_name;
    clients_[node_name] = std::make_shared<http::Client>(env_, std::move(options));
  }
  return Endpoint{std::move(url), clients_[node_name]};
}

void KubeletClient::set_tls(http::TlsClientOptions tls) {
  tls_ = std::move(tls);
  clients_.clear();
}

Result<KubeletClient::Endpoint> KubeletClient::for_pod(const Value& pod) const {
  const std::string& node = pod["spec"]["nodeName"].as_string();
  if (node.empty()) {
    return Error{Code::bad_request,
                 "pod " + pod["metadata"]["name"].as_string() + " does not have a host assigned"};
  }
  return for_node(node);
}

}  // namespace skiff::apiserver
