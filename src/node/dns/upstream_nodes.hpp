// Tracks whether the cluster has nodes with upstream's kubelet, whose pods query the servers' DNS
// over the nodes' network, and who may send such queries. Use only on the node's strand.
#pragma once

#include <set>

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::dns {

class UpstreamKubeletNodes {
 public:
  // `own_name` is the name of this node. *this must outlive the informer's task.
  UpstreamKubeletNodes(Executor executor, client::TypedInformer<api::corev1::Node> nodes,
                       std::string own_name, netlink::Ranges cluster_cidr);
  UpstreamKubeletNodes(const UpstreamKubeletNodes&) = delete;
  UpstreamKubeletNodes& operator=(const UpstreamKubeletNodes&) = delete;

  // The addresses on which this node should listen: none unless it is a server and the cluster has
  // such nodes.
  std::vector<netlink::IpAddress> listen_addresses() const;
  // Returns when listen_addresses() may have changed.
  Task<void> changed() { return changed_.wait(); }
  // True for pods and nodes, while the cluster has such nodes. To answer anyone else would reveal
  // the cluster's names, and make this an open resolver.
  bool admits(const netlink::IpAddress& client) const;

 private:
  void update(api::corev1::Node before, api::corev1::Node now);

  client::TypedInformer<api::corev1::Node> nodes_;
  std::string own_name_;
  netlink::Ranges cluster_cidr_;
  std::set<std::string> names_;  // of the nodes with upstream's kubelet
  std::multiset<netlink::IpAddress> node_addresses_;
  Signal changed_;
};

}  // namespace skiff::dns
