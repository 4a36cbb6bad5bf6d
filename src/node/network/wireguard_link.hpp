// This node's WireGuard link for pod traffic between nodes. Blocks; not thread-safe.
#pragma once

#include <string>

#include "route_plan.hpp"

namespace skiff::network {

class WireGuardLink {
 public:
  static constexpr const char* kName = "skiff-wg";

  // Creates the link, its key and its addresses in `own`, where missing. Returns its index.
  Result<int> set_up(netlink::Route& route, const netlink::Ranges& own, std::uint32_t mtu);
  // Updates only changed peers, because the kernel may have learned a newer endpoint.
  Result<void> set_peers(int link, WireGuardPeers wanted);
  // In base64; "" before set_up().
  const std::string& public_key() const { return public_key_; }

 private:
  std::string public_key_;
  WireGuardPeers configured_peers_;
};

}  // namespace skiff::network
