#include "unit/lib/http/fixture.hpp"

namespace client_test {

using namespace skiff;
using namespace skiff::http;
using namespace skiff::http::test;

TEST_CASE("requests are sent completely and connections are reused") {
  Loop loop;
  TestHandler handler(loop.env);
  Server server(loop.env, handler, plain_options());
  Client client(loop.env);
  auto body = [&]() -> Task<void> {
    for (const Method method : {Method::get, Method::post, Method::put, Method::patch,
                                Method::delete_, Method::options}) {
      ClientRequest request = get(url_of(server, "/echo?a=1&b=%20"));
      request.method = method;
      request.body = method == Method::get ? "" : std::string(100'000, 'e');
      auto response = co_await client.request(request);
      REQUIRE(response.has_value());
      CHECK(response->status == 200);
      CHECK(response->body == request.body);
      CHECK(response->headers.get("x-method") == name_of(method));
      CHECK(response->headers.get("X-Query") == "a=1&b=%20");
      CHECK(response->headers.get("X-Peer") == "127.0.0.1");
    }
    CHECK(server.connections() == 1);
    auto missing = co_await client.request(get(url_of(server, "/nowhere")));
    REQUIRE(missing.has_value());
    CHECK(missing->status == 404);
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("connection failures are reported") {
  Loop loop;
  TestHandler handler(loop.env);
  Server server(loop.env, handler, plain_options());
  Client client(loop.env);
  auto body = [&]() -> Task<void> {
    ClientRequest slow = get(url_of(server, "/slow?ms=5000"));
    slow.timeout = 100ms;
    auto late = co_await client.request(slow);
    REQUIRE(late.has_error());
    CHECK(late.error().code == Code::timeout);
    auto late_stream = co_await client.stream(slow);
    CHECK(late_stream.error().code == Code::timeout);

    ClientRequest large = get(url_of(server, "/bytes?n=100000"));
    large.max_body = 50'000;
    auto much = co_await client.request(large);
    CHECK(much.error().code == Code::too_large);

    auto bad = co_await client.request(get("gopher://x"));
    CHECK(bad.error().code == Code::bad_request);
    const std::uint16_t port = server.port();
    co_await server.stop(0s);
    auto refused = co_await client.request(get("http://127.0.0.1:" + std::to_string(port) + "/"));
    REQUIRE(refused.has_error());
    CHECK(refused.error().code == Code::unavailable);
    CHECK(refused.error().message.find("Connection refused") != std::string::npos);
    auto tls_to_nobody = co_await client.request(get("https://127.0.0.1:1/"));
    CHECK(tls_to_nobody.error().code == Code::unavailable);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("an idle connection that the server closed is replaced") {
  Loop loop;
  TestHandler handler(loop.env);
  ServerOptions options = plain_options();
  options.limits.idle = 1s;
  Server server(loop.env, handler, options);
  Client client(loop.env);
  auto body = [&]() -> Task<void> {
    for (int i = 0; i < 3; ++i) {
      ClientRequest request = get(url_of(server, "/echo"));
      request.method = Method::post;
      request.body = "x";
      auto response = co_await client.request(request);
      REQUIRE(response.has_value());
      CHECK(co_await eventually(loop.clock, [&] { return server.connections() == 0; }));
    }
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("only a read is sent again if a reused connection breaks before the response") {
  Loop loop;
  asio::ip::tcp::acceptor acceptor(loop.io, {asio::ip::address_v4::loopback(), 0});
  // Answers the first request of each connection, and closes it at the second.
  auto serve = [&]() -> Task<void> {
    const std::string response = "HTTP/1.1 204 No Content\r\n\r\n";
    for (std::string input(4096, '\0');;) {
      asio::ip::tcp::socket socket = co_await acceptor.async_accept(asio::use_awaitable);
      co_await socket.async_read_some(asio::buffer(input), asio::use_awaitable);
      socket.send(asio::buffer(response));
      co_await socket.async_read_some(asio::buffer(input), asio::use_awaitable);
    }
  };
  Client client(loop.env);
  const std::vector methods{Method::put, Method::delete_, Method::post, Method::get};
  auto requests = [&]() -> Task<void> {
    for (const Method method : methods) {
      ClientRequest request = get(url_of(acceptor.local_endpoint(), "/", false));
      const auto first = co_await client.request(request);
      REQUIRE(first.has_value());
      request.method = method;
      const auto second = co_await client.request(request);
      CHECK(second.has_value() == (method == Method::get));
    }
  };
  loop.run(race(serve(), requests()));
}

TEST_CASE("cancelling a task cancels its request") {
  Loop loop;
  TestHandler handler(loop.env);
  Server server(loop.env, handler, plain_options());
  Client client(loop.env);
  bool returned = false;
  auto asker = [&]() -> Task<void> {
    auto response = co_await client.request(get(url_of(server, "/slow?ms=60000")));
    returned = true;
  };
  auto body = [&]() -> Task<void> {
    TaskGroup group(loop.env.executor);
    group.spawn("asker", asker());
    co_await loop.clock.sleep_for(50ms);
    group.cancel();
    co_await group.join();
    CHECK_FALSE(returned);
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("an early error response is received before the body is fully sent") {
  Loop loop;
  TestHandler handler(loop.env);
  ServerOptions options = plain_options();
  options.limits.body_bytes = 1000;
  Server server(loop.env, handler, options);
  Client client(loop.env);
  auto body = [&]() -> Task<void> {
    ClientRequest request = get(url_of(server, "/echo"));
    request.method = Method::post;
    request.body = std::string(8 * 1024 * 1024, 'x');
    auto response = co_await client.request(request);
    REQUIRE(response.has_value());
    CHECK(response->status == 413);
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("a streamed request body can have any size") {
  Loop loop;
  TestHandler handler(loop.env);
  Server server(loop.env, handler, plain_options());
  Client client(loop.env);
  const std::string part(100'000, 'p');
  auto body = [&]() -> Task<void> {
    for (const bool known : {false, true}) {
      ClientRequest request = get(url_of(server, "/read?most=100000000"));
      request.method = Method::post;
      std::optional<std::size_t> length;
      if (known) length = 50 * part.size();
      auto upload = co_await begin_request(&client, std::move(request), length);
      REQUIRE(upload.has_value());
      for (int i = 0; i < 50; ++i) {
        const Result<void> written = co_await (*upload)->write(part);
        REQUIRE(written.has_value());
      }
      const Result<void> finished = co_await (*upload)->finish();
      CHECK(finished.has_value());
      const Result<void> responded = co_await (*upload)->responded();
      REQUIRE(responded.has_value());
      const auto text = co_await (*upload)->read_all(100);
      CHECK(text.value() == "5000000");
    }
    ClientRequest early = get(url_of(server, "/read?most=1"));
    early.method = Method::post;
    auto upload = co_await begin_request(&client, std::move(early), std::nullopt);
    REQUIRE(upload.has_value());
    const Result<void> written = co_await (*upload)->write(part);
    CHECK(written.has_value());
    const Result<void> responded = co_await (*upload)->responded();
    REQUIRE(responded.has_value());
    CHECK((*upload)->status() == 200);
    CHECK((*upload)->headers().get("Connection") == "close");
    upload->reset();
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

}  // namespace client_test
