// Holds back the handshake of outbound TCP connections until the destination has answered, so that
// a closed port refuses instead of accepting and then resetting.
//
// The bridge's namespace drops a SYN for the outside, but a packet socket receives a copy. To admit
// the connection, the copy is sent again on the loopback interface, from where a DNAT rule takes it
// to the egress listener; connection tracking does the same for the rest of the connection. This
// needs neither a TUN device nor nfnetlink_queue, which some kernels lack.
#pragma once

#include <linux/filter.h>
#include <linux/if_packet.h>

#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <span>
#include <string>

#include "skiff/lib/base/task.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::localcluster {

inline constexpr int kLoopbackIndex = 1;  // in every network namespace

// RFC 1071, in network order.
std::uint16_t internet_checksum(std::string_view bytes, std::uint32_t sum = 0);

// Opens a socket that receives the IPv4 packets that arrive on `interface` and that the filter
// `code` accepts. Needs CAP_NET_RAW.
Result<UniqueFd> open_packet_socket(const char* interface, std::span<sock_filter> code);
// The same for SYN packets.
Result<UniqueFd> open_syn_socket(const char* interface);

class SynGate {
 public:
  struct Syn {
    asio::ip::tcp::endpoint from;
    asio::ip::tcp::endpoint to;
    std::string packet;  // IPv4 and TCP headers
    sockaddr_ll sender{};
  };

  // Takes ownership of a socket from open_syn_socket().
  SynGate(const Executor& executor, int socket) : socket_(executor, socket) {}

  // The next SYN whose destination is outside the machines' network, including retransmissions.
  Task<Syn> next();
  // If a packet cannot be sent, the client retransmits its SYN.
  void admit(const Syn& syn);
  void refuse(const Syn& syn);

 private:
  void send(const std::string& packet, const sockaddr_ll& to);
  asio::posix::stream_descriptor socket_;
};

}  // namespace skiff::localcluster
