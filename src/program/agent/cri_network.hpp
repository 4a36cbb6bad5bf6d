// The kubelet's view of the pod network when a CRI runtime calls the CNI plugins.
#pragma once

#include <memory>

#include "skiff/node/network/network.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::agent {

// Its attach() returns the addresses that the sandbox already has. `builtin` is the network that
// must have assigned them, or null for any. It and `runtime` outlive the result.
std::unique_ptr<network::PodNetwork> make_cri_network(Env env, runtime::Runtime& runtime,
                                                      network::Network* builtin);

}  // namespace skiff::agent
