// The node addresses at which clients outside the cluster reach ports that every node serves. They
// are selected as for a Service of type LoadBalancer. Use only on the informers' strand.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <span>
#include <string>

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/editors/core.hpp"

namespace skiff::controllers {

struct ExposedPort {
  std::string key;  // in the annotation wellknown::kForwardedPorts
  std::string protocol;
  std::int64_t number = 0;
};

// The addresses of both IP families, without ipMode. Leaves out the nodes for which `serves`, if
// given, is false. A rootless local cluster has only its first node's loopback address, which lists
// the host's numbers for all of `ports` if any differs.
api::Document<api::corev1::LoadBalancerStatus> node_addresses(
    client::TypedInformer<api::corev1::Node> nodes, std::span<const ExposedPort> ports = {},
    const std::function<bool(api::corev1::Node)>& serves = nullptr);

// Whether a change of a node may change node_addresses(). Either may be unset. `annotation` is the
// one that `serves` reads.
bool affects_node_addresses(api::corev1::Node previous, api::corev1::Node current,
                            std::string_view annotation);

// The maximum number of addresses to publish. Clients need only a few.
inline constexpr std::size_t kMaxBalancerAddresses = 32;

// The value of k3s' label lbpool on a Node or a Service, or "".
std::string balancer_pool(api::ObjectView object);
// If any of `nodes` has k3s' label enablelb, keeps those where it is "true" and that are in `pool`
// ("": any), and returns true.
bool keep_labeled_nodes(std::vector<api::Ptr<api::corev1::Node>>& nodes, std::string_view pool);

// Whether a change of a node may change the addresses of load balancers. Either may be unset.
bool affects_balancer_addresses(api::corev1::Node previous, api::corev1::Node current);

// status.loadBalancer. Under externalTrafficPolicy Local only nodes in `with_endpoints` count.
api::Document<api::corev1::LoadBalancerStatus> balancer_status(
    api::corev1::Service service, std::span<const api::Ptr<api::corev1::Node>> nodes,
    const std::set<std::string>& with_endpoints);

}  // namespace skiff::controllers
