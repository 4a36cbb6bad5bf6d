// Holds back the handshake of outbound TCP connections until the destination has answered, so that
// a closed port refuses instead of accepting and then resetting.
//
// The bridge's namespace drops a SYN for the outside, but a packet socket receives a copy. To admit
// the connection, the copy is sent again on the loopback interface, from where a DNAT rule takes it
// to the egress listener; connection tracking does the same for the rest of the connection. This
// needs neither a TUN device nor nfnetlink_queue, which some kernels lack.
#pragma once

#include <boost/asio/ip/tcp.hpp>

#include "egress/ip_packet.hpp"

namespace skiff::localcluster {

// Opens a socket that receives the SYN packets of a family that arrive on `interface`.
Result<UniqueFd> open_syn_socket(const char* interface, bool v6);

class SynGate {
 public:
  struct Syn {
    asio::ip::tcp::endpoint from;
    asio::ip::tcp::endpoint to;
    IpPacket packet;  // without data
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
  PacketSocket socket_;
};

}  // namespace skiff::localcluster
