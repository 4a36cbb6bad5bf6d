#include "skiff/lib/base/relay.hpp"

#include <sys/socket.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/address_v4.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <catch2/catch_test_macros.hpp>
#include <cerrno>
#include <chrono>
#include <cstddef>
#include <functional>
#include <random>
#include <string>
#include <string_view>
#include <utility>

#include "skiff/lib/base/shares.hpp"
#include "skiff/lib/base/task.hpp"

namespace relay_test {

using namespace skiff;

namespace {

// One end of a relayed connection.
struct Peer {
  TcpSocket socket;
  std::string received;
  bool ended = false;
  bool was_reset = false;

  // Returns the number of bytes that the kernel took.
  std::size_t send(std::string_view bytes, int flags = 0) {
    const auto sent = ::send(socket.native_handle(), bytes.data(), bytes.size(),
                             flags | MSG_DONTWAIT | MSG_NOSIGNAL);
    return sent < 0 ? 0 : static_cast<std::size_t>(sent);
  }
  void receive(std::size_t limit = 4096) {
    std::string part(limit, '\0');
    const auto size = ::recv(socket.native_handle(), part.data(), limit, MSG_DONTWAIT);
    if (size > 0) received.append(part, 0, static_cast<std::size_t>(size));
    was_reset = was_reset || (size < 0 && errno == ECONNRESET);
    ended = size == 0;
  }
  void reset() {
    socket.set_option(TcpSocket::linger(true, 0));
    socket.close();
  }
};

class Relays {
 public:
  Relays() = default;
  Relays(const Relays&) = delete;
  Relays& operator=(const Relays&) = delete;
  Relays(Relays&&) = delete;
  Relays& operator=(Relays&&) = delete;
  ~Relays() {
    tasks_.cancel();
    io_.restart();
    io_.run();
  }

  std::pair<Peer, Peer> open(Shares::Lease lease = {}) {
    asio::ip::tcp::acceptor acceptor(io_, {asio::ip::address_v4::loopback(), 0});
    TcpSocket client(io_);
    TcpSocket server(io_);
    client.connect(acceptor.local_endpoint());
    TcpSocket front = acceptor.accept();
    server.connect(acceptor.local_endpoint());
    TcpSocket back = acceptor.accept();
    back.set_option(TcpSocket::send_buffer_size(32 * 1024));  // so that it fills soon
    relay(tasks_, std::move(front), std::move(back), std::move(lease));
    return {Peer{.socket = std::move(client)}, Peer{.socket = std::move(server)}};
  }
  void run_until(const std::function<bool()>& done) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
    while (!done()) {
      if (std::chrono::steady_clock::now() > deadline) FAIL("the relay is stuck");
      io_.restart();
      io_.poll();
    }
  }
  void read_to_end(Peer& peer) {
    run_until([&] {
      peer.receive();
      return peer.ended;
    });
  }
  void stop() { tasks_.cancel(); }
  void run_to_end() {
    run_until([this] { return tasks_.size() == 0; });
  }

 private:
  asio::io_context io_;
  TaskGroup tasks_{io_.get_executor()};
};

std::string random_bytes(std::size_t size, unsigned seed) {
  std::minstd_rand random(seed);
  std::string out(size, '\0');
  for (char& byte : out) byte = static_cast<char>(random() >> 8U);
  return out;
}

}  // namespace

TEST_CASE("a relay passes on a half-close, and keeps the other direction") {
  Relays relays;
  auto [client, server] = relays.open();
  client.send("question");
  client.socket.shutdown(TcpSocket::shutdown_send);
  relays.read_to_end(server);
  CHECK(server.received == "question");
  server.send("answer");
  server.socket.close();
  relays.read_to_end(client);
  CHECK(client.received == "answer");
  CHECK_FALSE(client.was_reset);
  CHECK_FALSE(server.was_reset);
  relays.run_to_end();
}

TEST_CASE("a relay passes on a reset") {
  Relays relays;
  auto [client, server] = relays.open();
  server.send("a part");
  server.reset();
  relays.read_to_end(client);
  CHECK(client.received == "a part");
  CHECK(client.was_reset);
  relays.run_to_end();
}

TEST_CASE("a relay passes on the reset of a receiver that it waits for") {
  Relays relays;
  auto [client, server] = relays.open();
  const std::string data(64 * 1024, 'x');
  relays.run_until([&] { return client.send(data) == 0; });
  server.reset();
  relays.read_to_end(client);
  CHECK(client.was_reset);
  relays.run_to_end();
}

TEST_CASE("a relay that is stopped resets only the streams that have not ended") {
  Relays relays;
  auto [client, server] = relays.open();
  client.socket.shutdown(TcpSocket::shutdown_send);
  relays.read_to_end(server);
  relays.stop();
  relays.read_to_end(client);
  CHECK(client.was_reset);
  server.receive();
  CHECK(server.ended);
  CHECK_FALSE(server.was_reset);
}

TEST_CASE("a relay keeps the data of a slow receiver apart from that of other connections") {
  Relays relays;
  auto [slow_client, slow_server] = relays.open();
  auto [client, server] = relays.open();
  const std::string slow_data = random_bytes(512 * 1024, 1);
  const std::string data = random_bytes(512 * 1024, 2);
  std::string_view slow_rest = slow_data;
  std::string_view rest = data;
  const auto send = [&] {
    slow_rest.remove_prefix(slow_client.send(slow_rest));
    rest.remove_prefix(client.send(rest));
  };
  relays.run_until([&] {
    send();
    server.receive();
    return server.received.size() >= data.size();
  });
  relays.run_until([&] {
    send();
    slow_server.receive();
    return slow_server.received.size() >= slow_data.size();
  });
  CHECK((server.received == data));
  CHECK((slow_server.received == slow_data));
}

TEST_CASE("a relay passes on the data that follows an urgent byte") {
  Relays relays;
  auto [client, server] = relays.open();
  const std::string before = random_bytes(20'000, 3);
  REQUIRE(client.send(before) == before.size());
  REQUIRE(client.send("!", MSG_OOB) == 1);
  client.send("after");
  client.socket.shutdown(TcpSocket::shutdown_send);
  relays.read_to_end(server);
  CHECK((server.received == before + "after"));
}

TEST_CASE("a relay ends when its receiver is gone, and leaves no data to the next connection") {
  Relays relays;
  auto [sender, gone] = relays.open();
  gone.socket.close();  // the next data causes a reset, and the data after that EPIPE
  const std::string data(64 * 1024, 'x');
  relays.run_until([&] { return sender.send(data) == 0; });
  relays.run_to_end();
  auto [client, server] = relays.open();
  const std::string next = random_bytes(20'000, 4);
  REQUIRE(client.send(next) == next.size());
  client.socket.close();
  relays.read_to_end(server);
  CHECK((server.received == next));
}

TEST_CASE("a relay ends when its lease is revoked") {
  Shares shares(1, Shares::WhenLargest::replace_oldest);
  Relays relays;
  auto [client, server] = relays.open(shares.acquire("first"));
  CHECK(shares.acquire("second"));
  relays.read_to_end(client);
  relays.read_to_end(server);
  CHECK(client.was_reset);
  CHECK(server.was_reset);
  relays.run_to_end();
}

}  // namespace relay_test
