// Keys and peers of the kernel's WireGuard links, over generic netlink (linux/wireguard.h). All the
// cryptography is the kernel's. Blocking; errors are those of netlink.hpp.
#pragma once

#include <set>

#include "skiff/lib/linux/netlink.hpp"

namespace skiff::netlink {

class WireGuard {
 public:
  using Key = std::array<std::uint8_t, 32>;

  struct Peer {
    IpAddress address;  // initial endpoint; updated if the peer roams
    std::uint16_t port = 0;
    std::vector<Prefix> ranges;   // allowed IPs: routed to it and accepted from it
    std::uint16_t keepalive = 0;  // seconds; 0 disables keepalives
    bool operator==(const Peer&) const = default;
  };

  struct Status {
    std::optional<Key> public_key;  // none before listen()
    std::set<Key> peers;
  };

  // `link` is the index of a link created by Route::add_wireguard().
  static Result<WireGuard> open(int link);

  Result<Status> status();
  // Any 32 random bytes are a private key.
  Result<void> listen(const Key& private_key, std::uint16_t port);
  // Adds or replaces a peer without interrupting an established session.
  Result<void> set_peer(const Key& key, const Peer& peer);
  Result<void> remove_peer(const Key& key);

 private:
  WireGuard() = default;
  Writer begin(std::uint8_t command, std::uint16_t flags) const;
  Result<void> change_peer(const Key& key, const Peer* peer);

  std::unique_ptr<Socket> socket_;
  std::uint16_t family_ = 0;
  int link_ = 0;
};

}  // namespace skiff::netlink
