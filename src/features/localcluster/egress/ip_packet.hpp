// IPv4 and IPv6 packets, and the packet sockets through which the supervisor exchanges them with
// the bridge of a local cluster.
#pragma once

#include <linux/if_packet.h>

#include <boost/asio/ip/address.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <cstring>
#include <string>

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::localcluster {

inline constexpr int kLoopbackIndex = 1;  // in every network namespace

IpAddress from_asio(const asio::ip::address& address);
asio::ip::address to_asio(const IpAddress& address);

// What `bytes` lacks of the header is zero.
template <class Header>
Header read_header(std::string_view bytes) {
  Header out{};
  std::memcpy(&out, bytes.data(), std::min(sizeof out, bytes.size()));
  return out;
}

template <class Header>
std::string header_bytes(const Header& header) {
  return {reinterpret_cast<const char*>(&header), sizeof header};
}

// A TCP segment or an ICMP message, without IP options or extension headers.
struct IpPacket {
  IpAddress source;
  IpAddress destination;
  std::uint8_t protocol = 0;
  std::string payload;

  // The payload with a new checksum. Packets from a veth device leave that to hardware.
  std::string checksummed_payload() const;
};

// Selects unfragmented packets by one byte of their payload.
struct PacketFilter {
  std::uint8_t protocol = 0;
  std::uint32_t offset = 0;
  std::uint8_t mask = 0xff;
  std::uint8_t value = 0;
};

// Opens a socket that receives those packets of a family that arrive on `interface`. Needs
// CAP_NET_RAW.
Result<UniqueFd> open_packet_socket(const char* interface, bool v6, const PacketFilter& filter);

class PacketSocket {
 public:
  struct Received {
    IpPacket packet;
    sockaddr_ll sender{};
  };

  // Takes ownership of a socket from open_packet_socket().
  PacketSocket(const Executor& executor, int socket);

  Task<Received> next();
  // A packet that cannot be sent is lost.
  void send(const IpPacket& packet, sockaddr_ll to);

 private:
  asio::posix::stream_descriptor socket_;
  std::string buffer_;
};

}  // namespace skiff::localcluster
