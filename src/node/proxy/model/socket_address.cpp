#include "model/socket_address.hpp"

namespace skiff::proxy {

SocketAddress socket_address(const Target& target) {
  if (target.address.v6) return {asio::ip::address_v6(target.address.bytes), target.port};
  return {asio::ip::address_v4(target.address.v4_value()), target.port};
}

Target target_of(const SocketAddress& address) {
  const asio::ip::address ip = address.address();
  if (ip.is_v4()) return {IpAddress::v4(ip.to_v4().to_uint()), address.port()};
  const asio::ip::address_v6 v6 = ip.to_v6();
  if (v6.is_v4_mapped()) {
    const auto inner = asio::ip::make_address_v4(asio::ip::v4_mapped, v6);
    return {IpAddress::v4(inner.to_uint()), address.port()};
  }
  return {IpAddress{true, v6.to_bytes()}, address.port()};
}

}  // namespace skiff::proxy
