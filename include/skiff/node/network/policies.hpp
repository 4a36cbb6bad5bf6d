// Enforces NetworkPolicies for this node's pods in the nftables table "skiff-policy". Supports
// networking.k8s.io/v1: pod and namespace selectors, IP blocks with exceptions, ports, port ranges
// and named ports, ingress and egress, IPv4 and IPv6.
//
// A pod's rules are installed before its first packet: protect() waits for them. If the kernel
// rejects the rules, pods do not start. Established connections survive policy changes. Without
// nftables, only pods that no policy selects can start.
//
// Traffic from the node to its pods is allowed, as probes require, except that of the Ingress
// proxy, to which policies apply. The node's DNS server is treated as a kube-system pod labeled
// k8s-app=kube-dns, so the usual policies that allow DNS work.
//
// Pods of other nodes are watched only once a policy exists, so clusters without policies pay
// nothing. Use only on the node's strand; netlink runs in env.blocking.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "skiff/api/client/informer.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/metrics.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::network {

class Network;

struct PolicyOptions {
  std::string node_name;
  std::vector<netlink::IpAddress> cluster_dns;  // addresses of the node's DNS server
  netlink::Ranges cluster_cidr;                 // determines the IP families; empty: IPv4
  std::string table = "skiff-policy";           // one in each family
  bool nftables = true;                         // false if the host lacks nftables
  // Is told which pods no policy selects, so that they exchange multicast. May be null.
  Network* network = nullptr;
};

class PolicyController {
 public:
  // Gets informers, so construct before the factory's start().
  PolicyController(Env env, client::InformerFactory& informers, PolicyOptions options);
  ~PolicyController();

  // Spawns the sync task, which ends when the group is cancelled. *this must outlive the group.
  void start(TaskGroup& group);

  // Installs the rules for a pod that has just got its addresses and sent nothing yet. Fails with
  // unavailable if they are not installed within ten seconds.
  Task<Result<void>> protect(client::ObjectPtr pod, std::vector<netlink::IpAddress> addresses);
  // Call when the pod has lost its addresses. Until then its rules stay, even if it is deleted.
  void release(const client::ObjectPtr& pod);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

// 1 while the PolicyController fails to write its rules to the kernel, otherwise 0.
inline metrics::Gauge& policy_sync_failing(metrics::Registry& registry) {
  return registry.gauge("skiff_network_policy_sync_failing",
                        "Whether the last write of the NetworkPolicy rules failed.");
}

}  // namespace skiff::network
