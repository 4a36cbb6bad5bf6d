// The user of the Ingress proxy, by which the NetworkPolicy rules recognize its packets.
#pragma once

#include <cstdint>

namespace skiff::sys {

// Also its GID. Above the ranges of distributions and systemd, below "nobody".
inline constexpr std::uint32_t kIngressProxyUid = 60'980;

}  // namespace skiff::sys
