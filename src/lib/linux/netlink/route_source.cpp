#include "skiff/lib/linux/route_source.hpp"

#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::netlink {

std::optional<IpAddress> route_source(const IpAddress& destination) {
  constexpr std::uint16_t kDiscardPort = 9;
  constexpr int kPreferPublic = 2;  // IPV6_PREFER_SRC_PUBLIC, which glibc does not define
  const UniqueFd fd(::socket(destination.v6 ? AF_INET6 : AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  if (!fd) return std::nullopt;
  const auto replace_with_source = [&fd](auto& address) {
    auto* any = reinterpret_cast<sockaddr*>(&address);
    socklen_t size = sizeof address;
    return ::connect(fd.get(), any, size) == 0 && ::getsockname(fd.get(), any, &size) == 0;
  };
  if (!destination.v6) {
    sockaddr_in v4{AF_INET, htons(kDiscardPort), {htonl(destination.v4_value())}, {}};
    if (!replace_with_source(v4)) return std::nullopt;
    return IpAddress::v4(ntohl(v4.sin_addr.s_addr));
  }
  ::setsockopt(fd.get(), IPPROTO_IPV6, IPV6_ADDR_PREFERENCES, &kPreferPublic, sizeof kPreferPublic);
  sockaddr_in6 v6{AF_INET6, htons(kDiscardPort), 0, {}, 0};
  std::ranges::copy(destination.bytes, v6.sin6_addr.s6_addr);
  if (!replace_with_source(v6)) return std::nullopt;
  IpAddress source = destination;
  std::ranges::copy(v6.sin6_addr.s6_addr, source.bytes.begin());
  return source;
}

}  // namespace skiff::netlink
