// Configures WireGuard links over generic netlink.
#include <linux/genetlink.h>
#include <linux/wireguard.h>
#include <netinet/in.h>

#include <cstring>

#include "skiff/lib/linux/wireguard.hpp"

namespace skiff::netlink {
namespace {

using Visitor = std::function<void(std::uint16_t, ByteView)>;

// Ends the message, sends it, and calls `visit` for the attributes of all replies.
Result<void> send_request(Socket& socket, Writer& w, Until until, const Visitor& visit = {}) {
  SKIFF_TRY(const Reply reply, send_message(socket, w, until, "WireGuard"));
  for (const Message& m : reply.messages) {
    if (!visit || m.payload.size() < sizeof(genlmsghdr)) continue;
    for_each_attribute(ByteView(m.payload).subspan(sizeof(genlmsghdr)), visit);
  }
  return {};
}

WireGuard::Key key_of(ByteView data) {
  WireGuard::Key key{};
  std::copy_n(data.begin(), std::min(data.size(), key.size()), key.begin());
  return key;
}

void write_endpoint(Writer& w, const WireGuard::Peer& peer) {
  const auto write = [&](const auto& address) {
    w.attribute(WGPEER_A_ENDPOINT,
                ByteView(reinterpret_cast<const std::uint8_t*>(&address), sizeof address));
  };
  if (peer.address.v6) {
    sockaddr_in6 address{.sin6_family = AF_INET6, .sin6_port = htons(peer.port)};
    std::memcpy(&address.sin6_addr, peer.address.bytes.data(), sizeof address.sin6_addr);
    write(address);
  } else {
    sockaddr_in address{.sin_family = AF_INET, .sin_port = htons(peer.port)};
    std::memcpy(&address.sin_addr, peer.address.bytes.data(), sizeof address.sin_addr);
    write(address);
  }
}

void write_peer(Writer& w, const WireGuard::Peer& peer) {
  write_endpoint(w, peer);
  w.u16(WGPEER_A_PERSISTENT_KEEPALIVE_INTERVAL, peer.keepalive);
  const auto list = w.begin_nest(WGPEER_A_ALLOWEDIPS);
  for (const Prefix& range : peer.ranges) {
    const auto item = w.begin_nest(0);
    w.u16(WGALLOWEDIP_A_FAMILY, range.address.v6 ? AF_INET6 : AF_INET);
    w.attribute(WGALLOWEDIP_A_IPADDR, range.address.view());
    w.u8(WGALLOWEDIP_A_CIDR_MASK, range.length);
    w.end_nest(item);
  }
  w.end_nest(list);
}

}  // namespace

Result<WireGuard> WireGuard::open(int link) {
  WireGuard out;
  out.link_ = link;
  SKIFF_TRY(out.socket_, open_socket(Protocol::generic));
  // Families of generic netlink get their numbers when they are loaded.
  Writer w;
  w.begin_message(GENL_ID_CTRL, NLM_F_ACK);
  w.header(genlmsghdr{.cmd = CTRL_CMD_GETFAMILY, .version = 1});
  w.attribute(CTRL_ATTR_FAMILY_NAME, std::string_view(WG_GENL_NAME));
  const Visitor visit = [&](std::uint16_t type, ByteView data) {
    if (type != CTRL_ATTR_FAMILY_ID || data.size() != sizeof out.family_) return;
    std::memcpy(&out.family_, data.data(), data.size());
  };
  SKIFF_CHECK(send_request(*out.socket_, w, Until::ack, visit));
  return out;
}

Writer WireGuard::begin(std::uint8_t command, std::uint16_t flags) const {
  Writer w;
  w.begin_message(family_, flags);
  w.header(genlmsghdr{.cmd = command, .version = WG_GENL_VERSION});
  w.u32(WGDEVICE_A_IFINDEX, static_cast<std::uint32_t>(link_));
  return w;
}

Result<WireGuard::Status> WireGuard::status() {
  Status out;
  const Visitor visit_peer = [&](std::uint16_t type, ByteView data) {
    if (type == WGPEER_A_PUBLIC_KEY) out.peers.insert(key_of(data));
  };
  const Visitor visit_device = [&](std::uint16_t type, ByteView data) {
    if (type == WGDEVICE_A_PUBLIC_KEY) out.public_key = key_of(data);
    if (type != WGDEVICE_A_PEERS) return;
    for_each_attribute(data, [&](auto, ByteView peer) { for_each_attribute(peer, visit_peer); });
  };
  Writer w = begin(WG_CMD_GET_DEVICE, NLM_F_DUMP);
  SKIFF_CHECK(send_request(*socket_, w, Until::done, visit_device));
  return out;
}

Result<void> WireGuard::listen(const Key& private_key, std::uint16_t port) {
  Writer w = begin(WG_CMD_SET_DEVICE, NLM_F_ACK);
  w.attribute(WGDEVICE_A_PRIVATE_KEY, ByteView(private_key));
  w.u16(WGDEVICE_A_LISTEN_PORT, port);
  return send_request(*socket_, w, Until::ack);
}

Result<void> WireGuard::set_peer(const Key& key, const Peer& peer) {
  constexpr std::size_t kMaxRanges = 1500;  // 40 bytes each, in an attribute of at most 64 KiB
  if (peer.ranges.size() > kMaxRanges) {
    return Error{Code::invalid,
                 "failed to configure a WireGuard peer: too many pod CIDRs share its public key; "
                 "give each node its own key"};
  }
  return change_peer(key, &peer);
}

Result<void> WireGuard::remove_peer(const Key& key) { return change_peer(key, nullptr); }

Result<void> WireGuard::change_peer(const Key& key, const Peer* peer) {
  Writer w = begin(WG_CMD_SET_DEVICE, NLM_F_ACK);
  const auto list = w.begin_nest(WGDEVICE_A_PEERS);
  const auto item = w.begin_nest(0);
  w.attribute(WGPEER_A_PUBLIC_KEY, ByteView(key));
  w.u32(WGPEER_A_FLAGS, peer != nullptr ? WGPEER_F_REPLACE_ALLOWEDIPS : WGPEER_F_REMOVE_ME);
  if (peer != nullptr) write_peer(w, *peer);
  w.end_nest(item);
  w.end_nest(list);
  return send_request(*socket_, w, Until::ack);
}

}  // namespace skiff::netlink
