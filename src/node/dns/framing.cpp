#include "skiff/node/dns/framing.hpp"

#include <boost/asio/read.hpp>
#include <boost/asio/write.hpp>

#include "message.hpp"

namespace skiff::dns {

Task<std::string> read_framed(asio::ip::tcp::socket* socket, std::size_t limit) {
  std::string packet(2, '\0');
  boost::system::error_code ec;
  co_await asio::async_read(*socket, asio::buffer(packet), error_into(ec));
  if (ec) co_return "";
  const std::size_t size = static_cast<std::size_t>(static_cast<unsigned char>(packet[0])) << 8U |
                           static_cast<unsigned char>(packet[1]);
  if (size < kHeaderSize || size > limit) co_return "";
  packet.assign(size, '\0');
  co_await asio::async_read(*socket, asio::buffer(packet), error_into(ec));
  co_return ec ? "" : packet;
}

Task<bool> write_framed(asio::ip::tcp::socket* socket, std::string packet) {
  std::string framed;
  append_u16(framed, static_cast<std::uint16_t>(packet.size()));
  framed += packet;
  boost::system::error_code ec;
  co_await asio::async_write(*socket, asio::buffer(framed), error_into(ec));
  co_return !ec;
}

}  // namespace skiff::dns
