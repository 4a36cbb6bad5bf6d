// Uses Beast's WebSocket client as an independent peer.
#include <boost/asio/ip/tcp.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/websocket.hpp>

#include "skiff/lib/http/channels.hpp"
#include "unit/lib/http/fixture.hpp"

namespace websocket_test {

using namespace skiff;
using namespace skiff::http;
using namespace skiff::http::test;
namespace ws = boost::beast::websocket;

namespace {

// Logs one line per event, and echoes data on the next channel.
class EchoHandler final : public Handler {
 public:
  EchoHandler(Env env, Subprotocol form) : env_(env), form_(form) {}
  Task<void> handle(Request request, Exchange& exchange) override {
    auto socket = co_await WebSocket::accept(env_, std::move(request), &exchange,
                                             std::string(form_.protocol));
    if (!socket) {
      if (!exchange.responded()) exchange.respond(Response::text(400, socket.error().message));
      co_return;
    }
    const auto channels = message_channels(env_, std::move(*socket), form_);
    for (;;) {
      auto event = co_await channels->next();
      if (!event) co_return;
      if (event->type == Channels::Event::Type::ended) {
        received += std::to_string(event->channel) + " ended\n";
        co_await channels->close();
        co_return;
      }
      received += std::to_string(event->channel) + " " + std::to_string(event->bytes.size()) + "\n";
      // Keeps recording what a client sent before it disconnected.
      (void)co_await channels->write(event->channel + 1, std::move(event->bytes));
    }
  }
  std::string received;

 private:
  Env env_;
  Subprotocol form_;
};

// Cancels a write that the client does not read, and then overwrites the message with '!'.
class CancelledWriter final : public Handler {
 public:
  explicit CancelledWriter(Env env) : env_(env) {}
  Task<void> handle(Request request, Exchange& exchange) override {
    auto socket = co_await WebSocket::accept(env_, std::move(request), &exchange, std::string());
    const auto text = std::make_shared<std::string>(16 * 1024 * 1024, 'x');
    Buffers message{Buffer(text, *text)};
    // The timeout is what cancels the write.
    (void)co_await with_timeout(*env_.clock, 1ms, std::string(),
                                (*socket)->write(std::move(message), false));
    std::ranges::fill(*text, '!');
    overwritten = true;
    co_await env_.clock->sleep_for(1h);
  }
  bool overwritten = false;

 private:
  Env env_;
};

using ClientSocket = ws::stream<asio::ip::tcp::socket>;

Task<void> connect(ClientSocket* socket, std::uint16_t port, std::string protocol) {
  co_await socket->next_layer().async_connect({asio::ip::make_address("127.0.0.1"), port},
                                              asio::use_awaitable);
  auto ask = [protocol](ws::request_type& r) { r.set("Sec-WebSocket-Protocol", protocol); };
  socket->set_option(ws::stream_base::decorator(std::move(ask)));
  ws::response_type response;
  co_await socket->async_handshake(response, "localhost", "/", asio::use_awaitable);
  CHECK(response["Sec-WebSocket-Protocol"] == protocol);
}

Task<std::string> read_message(ClientSocket* socket) {
  boost::beast::flat_buffer buffer;
  co_await socket->async_read(buffer, asio::use_awaitable);
  co_return std::string(static_cast<const char*>(buffer.data().data()), buffer.size());
}

}  // namespace

TEST_CASE("the first byte of a WebSocket message is its channel") {
  Loop loop;
  EchoHandler handler(loop.env, {"v5.channel.k8s.io", false, true});
  TestServer server(loop.env, handler, plain_options());
  REQUIRE(server.listen().has_value());
  const auto talk = [](Loop* l, TestServer* s) -> Task<void> {
    ClientSocket socket(l->io);
    co_await connect(&socket, s->port(), "v5.channel.k8s.io");
    socket.binary(true);
    const std::string hello = std::string(1, '\0') + "hello";
    co_await socket.async_write(asio::buffer(hello), asio::use_awaitable);
    const std::string echo = co_await read_message(&socket);
    CHECK(echo == "\1hello");
    // Longer than any buffer: the pieces of one message stay on its channel.
    const std::string large = std::string(1, '\2') + std::string(300'000, 'x');
    co_await socket.async_write(asio::buffer(large), asio::use_awaitable);
    std::size_t came = 0;
    while (came < large.size() - 1) {
      const std::string part = co_await read_message(&socket);
      CHECK(part.front() == '\3');
      came += part.size() - 1;
    }
    co_await socket.async_ping({}, asio::use_awaitable);
    const std::string end = "\xff" + std::string(1, '\0');
    co_await socket.async_write(asio::buffer(end), asio::use_awaitable);
    boost::system::error_code error;
    boost::beast::flat_buffer nothing;
    co_await socket.async_read(nothing, asio::redirect_error(asio::use_awaitable, error));
    CHECK(error == ws::error::closed);
    CHECK(socket.reason().code == ws::close_code::normal);
    co_await s->stop();
  };
  loop.run(talk(&loop, &server));
  CHECK(handler.received.starts_with("0 5\n2 "));
  CHECK(handler.received.ends_with("\n0 ended\n"));
}

TEST_CASE("messages in base64 begin with a digit") {
  Loop loop;
  EchoHandler handler(loop.env, {"base64.channel.k8s.io", true, false});
  TestServer server(loop.env, handler, plain_options());
  REQUIRE(server.listen().has_value());
  const auto talk = [](Loop* l, TestServer* s) -> Task<void> {
    ClientSocket socket(l->io);
    co_await connect(&socket, s->port(), "base64.channel.k8s.io");
    for (const std::string text : {"0Zm9vCg==", "0Zm9v", "0", "0Zm9vYg=="}) {
      co_await socket.async_write(asio::buffer(text), asio::use_awaitable);
    }
    for (const std::string wanted : {"1Zm9vCg==", "1Zm9v", "1Zm9vYg=="}) {
      const std::string received = co_await read_message(&socket);
      CHECK(received == wanted);
    }
    const std::string broken = "0Zm9";
    co_await socket.async_write(asio::buffer(broken), asio::use_awaitable);
    boost::system::error_code error;
    boost::beast::flat_buffer nothing;
    co_await socket.async_read(nothing, asio::redirect_error(asio::use_awaitable, error));
    CHECK(error.failed());
    co_await s->stop();
  };
  loop.run(talk(&loop, &server));
  CHECK(handler.received == "0 4\n0 3\n0 4\n");
}

TEST_CASE("an invalid WebSocket handshake gets an error response") {
  Loop loop;
  EchoHandler handler(loop.env, {});
  TestServer server(loop.env, handler, plain_options());
  REQUIRE(server.listen().has_value());
  const auto talk = [](Loop* l, TestServer* s) -> Task<void> {
    Client client(l->env);
    ClientRequest request = get(url_of(*s, "/"));
    request.headers.add("Upgrade", "websocket");  // without a key
    const auto response = co_await client.request(std::move(request));
    REQUIRE(response.has_value());
    CHECK(response->status == 400);
    co_await s->stop();
  };
  loop.run(talk(&loop, &server));
}

TEST_CASE("shutdown closes upgraded connections") {
  Loop loop;
  EchoHandler handler(loop.env, {"channel.k8s.io", false, false});
  TestServer server(loop.env, handler, plain_options());
  REQUIRE(server.listen().has_value());
  const auto talk = [](Loop* l, TestServer* s) -> Task<void> {
    ClientSocket socket(l->io);
    co_await connect(&socket, s->port(), "channel.k8s.io");
    co_await s->stop();
    boost::system::error_code error;
    boost::beast::flat_buffer nothing;
    co_await socket.async_read(nothing, asio::redirect_error(asio::use_awaitable, error));
    CHECK(error.failed());
  };
  loop.run(talk(&loop, &server));
}

TEST_CASE("a cancelled write does not send from the caller's memory afterwards") {
  Loop loop;
  CancelledWriter writer(loop.env);
  TestServer server(loop.env, writer, plain_options());
  auto body = [&]() -> Task<void> {
    RawClient client(loop.env, server.port());
    co_await client.send(
        "GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n");
    CHECK(co_await eventually(loop.clock, [&] { return writer.overwritten; }));
    const std::string received = co_await client.read_all(200ms);
    CHECK(received.find('!') == std::string::npos);
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

}  // namespace websocket_test
