#include "egress/syn_gate.hpp"

#include <linux/if_ether.h>
#include <netinet/tcp.h>

#include "network/cluster_network.hpp"

namespace skiff::localcluster {

Result<UniqueFd> open_syn_socket(const char* interface, bool v6) {
  return open_packet_socket(
      interface, v6, {IPPROTO_TCP, offsetof(tcphdr, th_flags), TH_SYN | TH_ACK | TH_RST, TH_SYN});
}

Task<SynGate::Syn> SynGate::next() {
  for (;;) {
    auto [packet, sender] = co_await socket_.next();
    const auto tcp = read_header<tcphdr>(packet.payload);
    const std::size_t length = std::size_t{tcp.doff} * 4;
    if (length < sizeof tcp || length > packet.payload.size()) continue;
    if (cluster_network(packet.source.v6).machines().contains(packet.destination)) continue;
    packet.payload.resize(length);  // the client sends TCP Fast Open data again
    co_return Syn{{to_asio(packet.source), ntohs(tcp.source)},
                  {to_asio(packet.destination), ntohs(tcp.dest)},
                  std::move(packet),
                  sender};
  }
}

void SynGate::admit(const Syn& syn) {
  sockaddr_ll loopback{};
  loopback.sll_family = AF_PACKET;
  loopback.sll_ifindex = kLoopbackIndex;
  loopback.sll_halen = ETH_ALEN;
  socket_.send(syn.packet, loopback);
}

// RFC 9293 section 3.10.7.1.
void SynGate::refuse(const Syn& syn) {
  const auto request = read_header<tcphdr>(syn.packet.payload);
  tcphdr tcp{};
  tcp.source = request.dest;
  tcp.dest = request.source;
  tcp.ack_seq = htonl(ntohl(request.seq) + 1);
  tcp.doff = sizeof tcp / 4;
  tcp.rst = tcp.ack = 1;
  socket_.send({syn.packet.destination, syn.packet.source, IPPROTO_TCP, header_bytes(tcp)},
               syn.sender);
}

}  // namespace skiff::localcluster
