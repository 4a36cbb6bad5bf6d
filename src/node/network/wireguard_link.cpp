#include "wireguard_link.hpp"

#include "links.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::network {
namespace {

using netlink::WireGuard;

Result<WireGuard::Key> ensure_key(int link) {
  SKIFF_TRY(auto device, WireGuard::open(link));
  SKIFF_TRY(auto status, device.status());
  if (!status.public_key) {
    WireGuard::Key private_key{};
    SystemRandom().fill(private_key);
    SKIFF_CHECK(device.listen(private_key, kWireGuardPort));
    SKIFF_TRY(status, device.status());
  }
  if (!status.public_key) return Error{Code::internal, "failed to set the WireGuard private key"};
  return *status.public_key;
}

}  // namespace

Result<int> WireGuardLink::set_up(netlink::Route& route, const netlink::Ranges& own,
                                  std::uint32_t mtu) {
  const Result<void> created = route.add_wireguard(kName);
  if (!created && created.error().code != Code::already_exists) {
    return annotate(created.error(),
                    "kernel WireGuard support is required (Linux 5.6, CONFIG_WIREGUARD)");
  }
  SKIFF_TRY(const auto link, route.link(kName));
  SKIFF_TRY(const WireGuard::Key key, ensure_key(link.index));
  public_key_ = base64_encode(std::string(key.begin(), key.end()));
  if (!link.up || link.mtu != mtu) {
    const Result<void> up = route.change_link(link.index, {.up = true, .mtu = mtu});
    if (!up)
      return annotate(up.error(), fmt::format("WireGuard needs the UDP port {}", kWireGuardPort));
  }
  SKIFF_CHECK(assign_tunnel_addresses(route, link.index, own));
  return link.index;
}

Result<void> WireGuardLink::set_peers(int link, WireGuardPeers wanted) {
  SKIFF_TRY(auto device, WireGuard::open(link));
  SKIFF_TRY(const auto status, device.status());
  for (const WireGuard::Key& key : status.peers) {
    if (!wanted.contains(key)) SKIFF_CHECK(device.remove_peer(key));
  }
  for (const auto& [key, peer] : wanted) {
    const bool same = status.peers.contains(key) && configured_peers_[key] == peer;
    if (!same) SKIFF_CHECK(device.set_peer(key, peer));
  }
  configured_peers_ = std::move(wanted);
  return {};
}

}  // namespace skiff::network
