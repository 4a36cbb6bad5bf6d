// Translates kubeadm's documents. The nodes of `out` must have their names and mounts.
#pragma once

#include "translation.hpp"

namespace skiff::kind {

// In control_plane.cpp. Blocks, because it checks that the files of flags exist.
void translate_cluster_configuration(api::Value document, Translation& out);
void translate_proxy_configuration(api::Value document, Translation& out);

// In kubelet.cpp. `document` is the InitConfiguration or JoinConfiguration of node `number`.
void translate_node_configuration(api::Value document, api::Value kubelet, std::int64_t number,
                                  Translation& out);

}  // namespace skiff::kind
