#include "egress/syn_gate.hpp"

#include <linux/if_ether.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <cstring>

#include "network/cluster_network.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::localcluster {
namespace {

struct SegmentHeaders {
  iphdr ip;
  tcphdr tcp;
};

// Packets from a veth device lack the TCP checksum, which is left to hardware.
std::string make_segment(SegmentHeaders h, std::string_view options) {
  const auto bytes = [&] {
    return std::string(reinterpret_cast<const char*>(&h), sizeof h).append(options);
  };
  const auto tcp_size = static_cast<std::uint16_t>(sizeof h.tcp + options.size());
  h.ip.tot_len = htons(static_cast<std::uint16_t>(sizeof h.ip + tcp_size));
  h.ip.check = h.tcp.check = 0;
  h.ip.check = internet_checksum(bytes().substr(0, sizeof h.ip));
  // The two addresses of the pseudo-header directly precede the TCP header.
  h.tcp.check = internet_checksum(bytes().substr(offsetof(iphdr, saddr)), IPPROTO_TCP + tcp_size);
  return bytes();
}

SegmentHeaders headers_of(const std::string& packet) {
  SegmentHeaders h{};
  std::memcpy(&h, packet.data(), std::min(sizeof h, packet.size()));
  return h;
}

}  // namespace

std::uint16_t internet_checksum(std::string_view bytes, std::uint32_t sum) {
  for (std::size_t i = 0; i < bytes.size(); ++i)
    sum += static_cast<std::uint8_t>(bytes[i]) * (i % 2 == 0 ? 256U : 1U);
  while (sum > 0xffff) sum = (sum & 0xffffU) + (sum >> 16U);
  return htons(static_cast<std::uint16_t>(~sum));
}

Result<UniqueFd> open_syn_socket(const char* interface) {
  constexpr std::uint32_t kHeadersOnly = sizeof(iphdr) + 60;
  sock_filter code[] = {BPF_STMT(BPF_LD | BPF_B | BPF_ABS, 0),
                        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0x45, 0, 8),  // IPv4 without options
                        BPF_STMT(BPF_LD | BPF_B | BPF_ABS, offsetof(iphdr, protocol)),
                        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, IPPROTO_TCP, 0, 6),
                        BPF_STMT(BPF_LD | BPF_H | BPF_ABS, offsetof(iphdr, frag_off)),
                        BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, IP_OFFMASK, 4, 0),
                        BPF_STMT(BPF_LD | BPF_B | BPF_ABS, sizeof(iphdr) + 13),  // TCP flags
                        BPF_STMT(BPF_ALU | BPF_AND | BPF_K, TH_SYN | TH_ACK | TH_RST),
                        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, TH_SYN, 0, 1),
                        BPF_STMT(BPF_RET | BPF_K, kHeadersOnly),
                        BPF_STMT(BPF_RET | BPF_K, 0)};
  return open_packet_socket(interface, code);
}

Result<UniqueFd> open_packet_socket(const char* interface, std::span<sock_filter> code) {
  const sock_fprog filter{static_cast<std::uint16_t>(code.size()), code.data()};
  sockaddr_ll at{};
  at.sll_family = AF_PACKET;
  at.sll_protocol = htons(ETH_P_IP);
  at.sll_ifindex = static_cast<int>(::if_nametoindex(interface));
  UniqueFd fd(::socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!fd || ::setsockopt(fd.get(), SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) != 0 ||
      ::bind(fd.get(), reinterpret_cast<sockaddr*>(&at), sizeof at) != 0) {
    return errno_error(errno, "failed to open a packet socket");
  }
  return fd;
}

Task<SynGate::Syn> SynGate::next() {
  const netlink::Prefix bridge_network = cluster_network().machines();
  for (;;) {
    Syn syn;
    syn.packet.resize(128);
    socklen_t size = sizeof syn.sender;
    const ssize_t n = ::recvfrom(socket_.native_handle(), syn.packet.data(), syn.packet.size(), 0,
                                 reinterpret_cast<sockaddr*>(&syn.sender), &size);
    if (n < 0) {
      co_await socket_.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
      continue;
    }
    co_await yield();  // a flood must not starve other tasks
    const SegmentHeaders h = headers_of(syn.packet);
    const std::size_t length = sizeof h.ip + std::size_t{h.tcp.doff} * 4;
    if (length < sizeof h || length > static_cast<std::size_t>(n)) continue;
    if (bridge_network.contains(netlink::IpAddress::v4(ntohl(h.ip.daddr)))) continue;
    syn.packet.resize(length);  // the client sends TCP Fast Open data again
    syn.from = {asio::ip::address_v4(ntohl(h.ip.saddr)), ntohs(h.tcp.source)};
    syn.to = {asio::ip::address_v4(ntohl(h.ip.daddr)), ntohs(h.tcp.dest)};
    co_return syn;
  }
}

void SynGate::admit(const Syn& syn) {
  sockaddr_ll loopback{};
  loopback.sll_family = AF_PACKET;
  loopback.sll_protocol = htons(ETH_P_IP);
  loopback.sll_ifindex = kLoopbackIndex;
  loopback.sll_halen = ETH_ALEN;
  send(make_segment(headers_of(syn.packet), syn.packet.substr(sizeof(SegmentHeaders))), loopback);
}

// RFC 9293 section 3.10.7.1.
void SynGate::refuse(const Syn& syn) {
  const SegmentHeaders request = headers_of(syn.packet);
  SegmentHeaders h{request.ip, {}};
  std::swap(h.ip.saddr, h.ip.daddr);
  h.ip.ttl = IPDEFTTL;
  h.tcp.source = request.tcp.dest;
  h.tcp.dest = request.tcp.source;
  h.tcp.ack_seq = htonl(ntohl(request.tcp.seq) + 1);
  h.tcp.doff = sizeof h.tcp / 4;
  h.tcp.rst = h.tcp.ack = 1;
  send(make_segment(h, ""), syn.sender);
}

void SynGate::send(const std::string& packet, const sockaddr_ll& to) {
  ::sendto(socket_.native_handle(), packet.data(), packet.size(), 0,
           reinterpret_cast<const sockaddr*>(&to), sizeof to);
}

}  // namespace skiff::localcluster
