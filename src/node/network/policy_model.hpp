// The parts of NetworkPolicies and pods that enforcement needs. Pure functions.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "skiff/api/selector.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/api/wellknown/component_labels.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::network {

using netlink::IpAddress;
using netlink::Prefix;

// One entry of `ports`.
struct PolicyPort {
  std::uint8_t protocol = 0;          // IPPROTO_TCP, ...
  std::uint16_t first = 0, last = 0;  // first 0: every port
  std::string name;                   // a container port's; then first and last are 0
  auto operator<=>(const PolicyPort&) const = default;
};

// An ipBlock peer.
struct PolicyBlock {
  Prefix cidr;
  std::vector<Prefix> except;
};

// A peer that selects pods: in namespace `ns`, or in those that `namespaces` selects.
struct PolicyPods {
  std::string ns;
  std::optional<api::LabelSelector> namespaces;
  api::LabelSelector pods;
  std::string to_string() const;  // equal strings select the same pods
};

// One ingress or egress rule: its peers and ports.
struct PolicyRule {
  bool all_peers = false;  // then `pods` and `blocks` are empty
  std::vector<PolicyPods> pods;
  std::vector<PolicyBlock> blocks;
  std::vector<PolicyPort> ports;  // empty: every port of every protocol
};

struct Policy {
  std::string ns;
  api::LabelSelector pods;
  // Whether the selected pods are isolated in each direction.
  bool ingress = false, egress = false;
  std::vector<PolicyRule> in, out;
};

// Invalid parts allow no traffic.
Policy parse_policy(api::networkingv1::NetworkPolicy document);
// The same without its rules: it isolates its pods and allows nothing.
Policy parse_isolation(api::networkingv1::NetworkPolicy document);

// A port that a pod's containers name.
struct NamedPort {
  std::string name;
  std::uint8_t protocol = 0;
  std::uint16_t port = 0;
};

struct PolicyPod {
  IpAddress address;
  api::Value labels;
  std::vector<NamedPort> ports;
  std::string uid;
};

PolicyPod dns_server(const IpAddress& address);

// Returns the pod with its address of one family, or nullopt if it has none. `given`, unless empty,
// replaces its claimed_addresses().
std::optional<PolicyPod> policy_pod(api::corev1::Pod pod, bool v6,
                                    const std::vector<IpAddress>& given = {});
// The addresses in the status of a pod that uses the pod network and has not ended.
std::vector<IpAddress> claimed_addresses(api::corev1::Pod pod);

// The source addresses of a node's host traffic: its node IPs and the first address of each pod
// CIDR.
std::vector<IpAddress> node_source_addresses(api::corev1::Node node);

}  // namespace skiff::network
