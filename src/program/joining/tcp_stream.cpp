#include "skiff/program/joining/tcp_stream.hpp"

#include <boost/asio/write.hpp>

namespace skiff::joining {
namespace {

using asio::ip::tcp;

Error connection_error(const boost::system::error_code& reason) {
  return {Code::unavailable, reason.message()};
}

Task<Result<std::unique_ptr<TcpStream>>> connect_to(Executor executor, tcp::endpoint endpoint) {
  tcp::socket socket(executor);
  boost::system::error_code ec;
  co_await socket.async_connect(endpoint, error_into(ec));
  if (ec) co_return connection_error(ec);
  socket.set_option(tcp::no_delay(true), ec);
  co_return std::make_unique<TcpStream>(std::move(socket));
}

}  // namespace

Task<Result<std::unique_ptr<TcpStream>>> TcpStream::connect(Env env, std::string host,
                                                            std::uint16_t port, Duration timeout) {
  boost::system::error_code ec;
  const auto address = asio::ip::make_address(host, ec);
  if (ec) co_return Error{Code::bad_request, "\"" + host + "\" is not a valid IP address"};
  co_return co_await with_timeout(*env.clock, timeout, std::string("connecting"),
                                  connect_to(env.executor, tcp::endpoint(address, port)));
}

Task<Result<std::size_t>> TcpStream::read_some(std::span<char> into) {
  boost::system::error_code ec;
  const auto target = asio::buffer(into.data(), into.size());
  const std::size_t bytes = co_await socket_.async_read_some(target, error_into(ec));
  if (ec && ec != asio::error::eof) co_return connection_error(ec);
  co_return bytes;
}

Task<Result<std::string>> TcpStream::read() {
  // Everything here belongs to one loop, and nothing waits between reading and copying.
  static char buffer[32 * 1024];
  boost::system::error_code ec;
  co_await socket_.async_wait(tcp::socket::wait_read, error_into(ec));
  if (ec) co_return connection_error(ec);
  socket_.non_blocking(true, ec);
  const std::size_t bytes = socket_.read_some(asio::buffer(buffer), ec);
  if (ec == asio::error::eof) co_return std::string();
  if (ec == asio::error::would_block) co_return co_await read();
  if (ec) co_return connection_error(ec);
  co_return std::string(buffer, bytes);
}

Task<Result<void>> TcpStream::write(http::Buffers data) {
  for (const http::Buffer& piece : data) {
    const std::string_view bytes = piece.bytes();
    const asio::const_buffer buffer(bytes.data(), bytes.size());
    boost::system::error_code ec;
    co_await asio::async_write(socket_, buffer, error_into(ec));
    if (ec) co_return connection_error(ec);
  }
  co_return Result<void>();
}

void TcpStream::finish() noexcept {
  boost::system::error_code ignored;
  socket_.shutdown(tcp::socket::shutdown_send, ignored);
}

void TcpStream::close() noexcept {
  boost::system::error_code ignored;
  socket_.close(ignored);
}

}  // namespace skiff::joining
