#include "upstream_nodes.hpp"

#include "skiff/api/wellknown/upstream_nodes.hpp"

namespace skiff::dns {

UpstreamKubeletNodes::UpstreamKubeletNodes(Executor executor,
                                           client::TypedInformer<api::corev1::Node> nodes,
                                           std::string own_name, netlink::Ranges cluster_cidr)
    : nodes_(nodes),
      own_name_(std::move(own_name)),
      cluster_cidr_(std::move(cluster_cidr)),
      changed_(executor) {
  nodes_.add_handler([this](const auto& before, const auto& now) { update(*before, *now); });
}

void UpstreamKubeletNodes::update(api::corev1::Node before, api::corev1::Node now) {
  if (before.status().addresses() != now.status().addresses()) {
    for (const api::corev1::NodeAddress entry : before.status().addresses()) {
      const auto address = netlink::IpAddress::parse(entry.address());
      const auto at = address ? node_addresses_.find(*address) : node_addresses_.end();
      if (at != node_addresses_.end()) node_addresses_.erase(at);
    }
    for (const api::corev1::NodeAddress entry : now.status().addresses()) {
      if (const auto address = netlink::IpAddress::parse(entry.address()))
        node_addresses_.insert(*address);
    }
  }
  if (wellknown::runs_upstream_kubelet(before)) names_.erase(before.name());
  if (wellknown::runs_upstream_kubelet(now)) names_.insert(now.name());
  if (!names_.empty()) changed_.notify_all();
}

std::vector<netlink::IpAddress> UpstreamKubeletNodes::listen_addresses() const {
  std::vector<netlink::IpAddress> out;
  if (names_.empty()) return out;
  for (const std::string& text : wellknown::cluster_dns_addresses(*nodes_.get("", own_name_))) {
    if (const auto address = netlink::IpAddress::parse(text)) out.push_back(*address);
  }
  return out;
}

bool UpstreamKubeletNodes::admits(const netlink::IpAddress& client) const {
  return !names_.empty() && (cluster_cidr_.contains(client) || node_addresses_.contains(client));
}

}  // namespace skiff::dns
