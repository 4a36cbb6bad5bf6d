#include "egress/ip_packet.hpp"

#include <linux/filter.h>
#include <linux/if_ether.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <netinet/ip6.h>
#include <netinet/ip_icmp.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "skiff/lib/linux/ip_header.hpp"

namespace skiff::localcluster {
namespace {

constexpr std::uint8_t kIpv6Version = 0x60;  // in the first byte

// RFC 1071, in network order.
std::uint16_t internet_checksum(std::string_view bytes, std::uint32_t sum = 0) {
  for (std::size_t i = 0; i < bytes.size(); ++i)
    sum += static_cast<std::uint8_t>(bytes[i]) * (i % 2 == 0 ? 256U : 1U);
  while (sum > 0xffff) sum = (sum & 0xffffU) + (sum >> 16U);
  return htons(static_cast<std::uint16_t>(~sum));
}

std::uint16_t ether_type(bool v6) { return htons(v6 ? ETH_P_IPV6 : ETH_P_IP); }

std::string address_bytes(const IpAddress& address) {
  return {address.view().begin(), address.view().end()};
}

// For a packet that the filter of open_packet_socket() has accepted.
std::optional<IpPacket> parse_ip_packet(std::string_view bytes) {
  const auto four = read_header<iphdr>(bytes);
  const auto six = read_header<ip6_hdr>(bytes);
  const bool v6 = four.version != IPVERSION;
  const std::size_t start = v6 ? sizeof six : sizeof four;
  const std::size_t end = v6 ? start + ntohs(six.ip6_plen) : ntohs(four.tot_len);
  if (end < start || end > bytes.size()) return std::nullopt;
  IpPacket out{{v6}, {v6}, v6 ? six.ip6_nxt : four.protocol, {&bytes[0] + start, end - start}};
  const nft::IpHeader layout = nft::ip_header(v6);
  std::memcpy(out.source.bytes.data(), &bytes[layout.source], layout.size);
  std::memcpy(out.destination.bytes.data(), &bytes[layout.destination], layout.size);
  return out;
}

std::string ip_header_of(const IpPacket& packet) {
  if (packet.source.v6) {
    ip6_hdr ip{};
    ip.ip6_vfc = kIpv6Version;
    ip.ip6_plen = htons(static_cast<std::uint16_t>(packet.payload.size()));
    ip.ip6_nxt = packet.protocol;
    ip.ip6_hlim = IPDEFTTL;
    std::memcpy(&ip.ip6_src, packet.source.bytes.data(), sizeof ip.ip6_src);
    std::memcpy(&ip.ip6_dst, packet.destination.bytes.data(), sizeof ip.ip6_dst);
    return header_bytes(ip);
  }
  iphdr ip{};
  ip.version = IPVERSION;
  ip.ihl = sizeof ip / 4;
  ip.tot_len = htons(static_cast<std::uint16_t>(sizeof ip + packet.payload.size()));
  ip.ttl = IPDEFTTL;
  ip.protocol = packet.protocol;
  ip.saddr = htonl(packet.source.v4_value());
  ip.daddr = htonl(packet.destination.v4_value());
  ip.check = internet_checksum(header_bytes(ip));
  return header_bytes(ip);
}

}  // namespace

IpAddress from_asio(const asio::ip::address& address) {
  if (address.is_v4()) return IpAddress::v4(address.to_v4().to_uint());
  return {true, address.to_v6().to_bytes()};
}

asio::ip::address to_asio(const IpAddress& address) {
  if (address.v6) return asio::ip::address_v6(address.bytes);
  return asio::ip::address_v4(address.v4_value());
}

std::string IpPacket::checksummed_payload() const {
  const std::size_t at =
      protocol == IPPROTO_TCP ? offsetof(tcphdr, check) : offsetof(icmphdr, checksum);
  std::string out = payload;
  out.replace(at, 2, 2, '\0');
  // All but ICMP for IPv4 also cover a pseudo-header.
  const std::uint16_t sum =
      protocol == IPPROTO_ICMP
          ? internet_checksum(out)
          : internet_checksum(address_bytes(source) + address_bytes(destination) + out,
                              protocol + static_cast<std::uint32_t>(out.size()));
  return out.replace(at, 2, header_bytes(sum));
}

Result<UniqueFd> open_packet_socket(const char* interface, bool v6, const PacketFilter& filter) {
  constexpr std::uint16_t kLoadByte = BPF_LD | BPF_B | BPF_ABS, kAnd = BPF_ALU | BPF_AND | BPF_K;
  constexpr std::uint16_t kIfEqual = BPF_JMP | BPF_JEQ | BPF_K;
  constexpr std::uint32_t kIpv4WithoutOptions = 0x45;
  const auto either = [v6](std::size_t four, std::size_t six) {
    return static_cast<std::uint32_t>(v6 ? six : four);
  };
  sock_filter code[] = {
      BPF_STMT(kLoadByte, 0), BPF_STMT(kAnd, either(0xff, 0xf0)),
      BPF_JUMP(kIfEqual, either(kIpv4WithoutOptions, kIpv6Version), 0, 8),
      BPF_STMT(kLoadByte, either(offsetof(iphdr, protocol), offsetof(ip6_hdr, ip6_nxt))),
      BPF_JUMP(kIfEqual, filter.protocol, 0, 6),
      // A fragment of IPv6 has another protocol.
      BPF_STMT(BPF_LD | BPF_H | BPF_ABS, offsetof(iphdr, frag_off)),
      BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, either(IP_MF | IP_OFFMASK, 0), 4, 0),
      BPF_STMT(kLoadByte, either(sizeof(iphdr), sizeof(ip6_hdr)) + filter.offset),
      BPF_STMT(kAnd, filter.mask), BPF_JUMP(kIfEqual, filter.value, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, IP_MAXPACKET), BPF_STMT(BPF_RET | BPF_K, 0)};
  const sock_fprog program{std::size(code), code};
  sockaddr_ll at{};
  at.sll_family = AF_PACKET;
  at.sll_protocol = ether_type(v6);
  at.sll_ifindex = static_cast<int>(::if_nametoindex(interface));
  UniqueFd fd(::socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!fd || ::setsockopt(fd.get(), SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof program) != 0 ||
      ::bind(fd.get(), reinterpret_cast<sockaddr*>(&at), sizeof at) != 0) {
    return errno_error(errno, "failed to open a packet socket");
  }
  return fd;
}

PacketSocket::PacketSocket(const Executor& executor, int socket)
    : socket_(executor, socket), buffer_(IP_MAXPACKET, '\0') {}

Task<PacketSocket::Received> PacketSocket::next() {
  for (;;) {
    co_await yield();  // a flood must not starve other tasks
    sockaddr_ll sender{};
    socklen_t length = sizeof sender;
    const ssize_t size = ::recvfrom(socket_.native_handle(), buffer_.data(), buffer_.size(), 0,
                                    reinterpret_cast<sockaddr*>(&sender), &length);
    if (size < 0) {
      co_await socket_.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
      continue;
    }
    auto packet = parse_ip_packet({buffer_.data(), static_cast<std::size_t>(size)});
    if (packet) co_return Received{std::move(*packet), sender};
  }
}

void PacketSocket::send(const IpPacket& packet, sockaddr_ll to) {
  to.sll_protocol = ether_type(packet.source.v6);
  const std::string bytes = ip_header_of(packet) + packet.checksummed_payload();
  ::sendto(socket_.native_handle(), bytes.data(), bytes.size(), 0,
           reinterpret_cast<const sockaddr*>(&to), sizeof to);
}

}  // namespace skiff::localcluster
