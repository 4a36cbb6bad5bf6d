// Adapts a TCP socket to ByteStream, for http::join.
#pragma once

#include <boost/asio/ip/tcp.hpp>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/byte_stream.hpp"

namespace skiff::joining {

class TcpStream final : public http::ByteStream {
 public:
  explicit TcpStream(asio::ip::tcp::socket socket) : socket_(std::move(socket)) {}

  // Connects to an IP address. Fails with unavailable or timeout.
  static Task<Result<std::unique_ptr<TcpStream>>> connect(Env env, std::string host,
                                                          std::uint16_t port, Duration timeout);

  Task<Result<std::size_t>> read_some(std::span<char> into) override;
  Task<Result<std::string>> read() override;
  Task<Result<void>> write(http::Buffers data) override;
  void finish() noexcept override;
  void close() noexcept override;

 private:
  asio::ip::tcp::socket socket_;
};

}  // namespace skiff::joining
