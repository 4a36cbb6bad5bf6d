// The node addresses at which clients outside the cluster reach ports that every node serves. They
// are selected as for a Service of type LoadBalancer. Use only on the event loop.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/views/core.hpp"

namespace skiff::controllers {

struct ExposedPort {
  std::string key;  // in the annotation wellknown::kForwardedPorts
  std::string protocol;
  std::int64_t number = 0;
};

// The addresses of both IP families, without ipMode. If a local cluster forwards any of `ports`
// from another number, its address lists the host's numbers for all of them. Leaves out the nodes
// for which `serves`, if given, is false.
api::Document<api::corev1::LoadBalancerStatus> node_addresses(
    client::TypedInformer<api::corev1::Node> nodes, std::span<const ExposedPort> ports = {},
    const std::function<bool(api::corev1::Node)>& serves = nullptr);

// Calls `changed` when node_addresses() may have changed. `delay` is how long the caller should
// collect further changes before it acts on them; it grows with the cluster. `annotation` is
// the one that `serves` reads.
void watch_node_addresses(client::TypedInformer<api::corev1::Node> nodes, std::string annotation,
                          std::function<void(Duration delay)> changed);

}  // namespace skiff::controllers
