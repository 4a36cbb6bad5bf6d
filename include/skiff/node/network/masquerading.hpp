// What remains on a kernel whose nftables lacks features of the Service rules, as WSL's 5.15 does.
#pragma once

#include <string>

namespace skiff::network {

// Whether the kernel accepts the pod network's own rules. Blocks.
bool can_masquerade();

// Says what does not work on a node without Service rules, in a clause. Blocks.
std::string limits_without_service_rules();

}  // namespace skiff::network
