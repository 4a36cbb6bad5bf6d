#include "skiff/api/wellknown/upstream_nodes.hpp"

#include "skiff/api/wellknown/node_metadata.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"

namespace skiff::wellknown {
namespace {

bool runs_skiff(api::corev1::Node node) {
  return node.status().node_info().kubelet_version().find(kSkiffVersionMark) != std::string::npos;
}

}  // namespace

bool runs_upstream_kubelet(api::corev1::Node node) {
  return !node.status().node_info().kubelet_version().empty() && !runs_skiff(node) &&
         !is_virtual(node.json());
}

std::vector<std::string> cluster_dns_addresses(api::corev1::Node node) {
  std::vector<std::string> out;
  if (!is_server_node(node) || !runs_skiff(node) || is_virtual(node.json())) return out;
  for (const api::corev1::NodeAddress entry : node.status().addresses()) {
    const bool loopback = entry.address().starts_with("127.") || entry.address() == "::1";
    if (entry.type() == "InternalIP" && !loopback) out.push_back(entry.address());
  }
  return out;
}

}  // namespace skiff::wellknown
