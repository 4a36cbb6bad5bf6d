// A bidirectional TCP relay.
#include "skiff/lib/base/relay.hpp"

#include <boost/asio/write.hpp>

namespace skiff {
namespace {

struct SocketPair {
  TcpSocket one;
  TcpSocket other;
  Shares::Lease lease;

  void close() {
    boost::system::error_code ignored;
    one.close(ignored);
    other.close(ignored);
  }
};

Task<void> copy_until_eof(std::shared_ptr<SocketPair> pair, TcpSocket* from, TcpSocket* to) {
  constexpr std::size_t kChunk = 16 * 1024;
  std::vector<char> buffer(kChunk);
  boost::system::error_code ec;
  while (!ec) {
    const std::size_t n = co_await from->async_read_some(asio::buffer(buffer), error_into(ec));
    if (ec) break;
    pair->lease.touch();
    co_await asio::async_write(*to, asio::buffer(buffer, n), error_into(ec));
  }
  boost::system::error_code ignored;
  if (ec == asio::error::eof) {
    to->shutdown(TcpSocket::shutdown_send, ignored);
    co_return;
  }
  pair->close();  // broken: the other direction ends too
}

}  // namespace

void relay(TaskGroup& group, TcpSocket one, TcpSocket other, Shares::Lease lease) {
  boost::system::error_code ignored;
  one.set_option(asio::ip::tcp::no_delay(true), ignored);
  other.set_option(asio::ip::tcp::no_delay(true), ignored);
  auto pair =
      std::make_shared<SocketPair>(SocketPair{std::move(one), std::move(other), std::move(lease)});
  pair->lease.on_revoked([sockets = pair.get()] { sockets->close(); });
  group.spawn("relay", copy_until_eof(pair, &pair->one, &pair->other));
  group.spawn("relay", copy_until_eof(pair, &pair->other, &pair->one));
}

}  // namespace skiff
