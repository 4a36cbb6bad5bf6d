#include <sys/socket.h>

#include "fixture.hpp"
#include "stream_bytes.hpp"

namespace stream_test {

using namespace skiff;
using namespace skiff::http;
using namespace skiff::http::test;

namespace {

TlsServerOptions server_tls(const IssuedCertificate& authority) {
  LeafSpec spec;
  spec.common_name = "server";
  const IssuedCertificate leaf = make_leaf(authority, spec);
  TlsServerOptions tls;
  tls.identity = {leaf.certificate_pem, leaf.key_pem};
  return tls;
}

}  // namespace

TEST_CASE("a watch ends promptly when its client leaves") {
  for (const bool tls : {false, true}) {
    CAPTURE(tls);
    Loop loop;
    TestHandler handler(loop.env);
    const IssuedCertificate authority = make_authority("ca");
    ServerOptions options = plain_options();
    if (tls) options.tls = server_tls(authority);
    TestServer server(loop.env, handler, options);
    ClientOptions client_options;
    client_options.tls.ca_pem = authority.certificate_pem;
    Client client(loop.env, client_options);
    auto body = [&]() -> Task<void> {
      for (int round = 0; round < 3; ++round) {
        auto stream = co_await client.stream(get(url_of(server, "/watch", tls)));
        REQUIRE(stream.has_value());
        CHECK((*stream)->status() == 200);
        auto first = co_await (*stream)->read();
        REQUIRE(first.has_value());
        CHECK(*first == "first\n");
        CHECK(co_await eventually(loop.clock, [&] { return handler.watches == 1; }));
        stream->reset();
        CHECK(co_await eventually(loop.clock, [&] { return handler.watches == 0; }));
        CHECK(handler.canceled == round + 1);
      }
      CHECK(co_await eventually(loop.clock, [&] { return server.connections() == 0; }));
      co_await server.stop(0s);
    };
    REQUIRE(server.listen().has_value());
    loop.run(body());
  }
}

TEST_CASE("a client that has left before its watch begins") {
  Loop loop;
  TestHandler handler(loop.env);
  TestServer server(loop.env, handler, plain_options());
  auto body = [&]() -> Task<void> {
    for (int round = 1; round <= 3; ++round) {
      RawClient client(loop.env, server.port());
      co_await client.send("GET /watch HTTP/1.1\r\nHost: h\r\n\r\n");
      client.close();
      CHECK(co_await eventually(loop.clock, [&] { return handler.handled == round; }));
      CHECK(co_await eventually(loop.clock, [&] { return server.connections() == 0; }));
      CHECK(handler.watches == 0);
    }
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("streams end cleanly or with a visible error") {
  for (const bool tls : {false, true}) {
    CAPTURE(tls);
    Loop loop;
    TestHandler handler(loop.env);
    const IssuedCertificate authority = make_authority("ca");
    ServerOptions options = plain_options();
    if (tls) options.tls = server_tls(authority);
    TestServer server(loop.env, handler, options);
    ClientOptions client_options;
    client_options.tls.ca_pem = authority.certificate_pem;
    Client client(loop.env, client_options);
    auto body = [&]() -> Task<void> {
      for (int i = 0; i < 3; ++i) {
        auto whole = co_await client.request(get(url_of(server, "/stream?n=3", tls)));
        REQUIRE(whole.has_value());
        CHECK(whole->body == "head\npart 0\npart 1\npart 2\n");
      }
      CHECK(server.connections() == 1);  // kept after a stream
      auto cut = co_await client.request(get(url_of(server, "/abort?n=1", tls)));
      REQUIRE(cut.has_error());
      CHECK(cut.error().code == Code::unavailable);
      ClientRequest head = get(url_of(server, "/stream?n=3", tls));
      head.method = Method::head;
      auto no_body = co_await client.request(head);
      REQUIRE(no_body.has_value());
      CHECK(no_body->body.empty());
      client.close_idle();
      co_await server.stop(0s);
    };
    REQUIRE(server.listen().has_value());
    loop.run(body());
  }
}

TEST_CASE("a streamed response can have a Content-Length") {
  Loop loop;
  TestHandler handler(loop.env);
  TestServer server(loop.env, handler, plain_options());
  Client client(loop.env, {});
  auto body = [&]() -> Task<void> {
    for (int i = 0; i < 2; ++i) {
      auto whole = co_await client.request(get(url_of(server, "/known?n=5&send=5")));
      REQUIRE(whole.has_value());
      CHECK(whole->body == "xxxxx");
      CHECK(whole->headers.get("Content-Length") == "5");
      CHECK(server.connections() == 1);
    }
    ClientRequest head = get(url_of(server, "/known?n=5&send=5"));
    head.method = Method::head;
    auto no_body = co_await client.request(head);
    REQUIRE(no_body.has_value());
    CHECK(no_body->headers.get("Content-Length") == "5");
    auto cut = co_await client.request(get(url_of(server, "/known?n=5&send=4")));
    CHECK(cut.has_error());
    auto long_one = co_await client.request(get(url_of(server, "/known?n=5&send=6")));
    CHECK((long_one.has_error() || long_one->body == "xxxxx"));
    client.close_idle();
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("a client that does not read is dropped without memory growth") {
  Loop loop;
  TestHandler handler(loop.env);
  ServerOptions options = plain_options();
  options.limits.write_stall = 300ms;
  TestServer server(loop.env, handler, options);
  auto body = [&]() -> Task<void> {
    RawClient client(loop.env, server.port());
    client.shrink_window();
    co_await client.send("GET /flood HTTP/1.1\r\nHost: h\r\n\r\n");
    CHECK(co_await eventually(loop.clock, [&] { return server.connections() == 0; }));
    CHECK(handler.flooded < 64 * 1024 * 1024);
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("the client reads at its own pace") {
  Loop loop;
  TestHandler handler(loop.env);
  const IssuedCertificate authority = make_authority("ca");
  ServerOptions options = plain_options();
  options.tls = server_tls(authority);
  TestServer server(loop.env, handler, options);
  ClientOptions client_options;
  client_options.tls.ca_pem = authority.certificate_pem;
  Client client(loop.env, client_options);
  auto body = [&]() -> Task<void> {
    auto stream = co_await client.stream(get(url_of(server, "/flood", true)));
    REQUIRE(stream.has_value());
    std::size_t held_up = 0;
    do {
      held_up = handler.flooded;
      REQUIRE(held_up < 64 * 1024 * 1024);
      co_await loop.clock.sleep_for(200ms);
    } while (handler.flooded != held_up);
    std::size_t read = 0;
    bool right = true;
    while (read < held_up + 8 * 1024 * 1024) {
      auto part = co_await (*stream)->read();
      REQUIRE(part.has_value());
      right = right && part->find_first_not_of('x') == std::string::npos;
      read += part->size();
    }
    CHECK(right);
    CHECK(handler.flooded > held_up);
    stream->reset();
    CHECK(co_await eventually(loop.clock, [&] { return server.connections() == 0; }));
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("an upgraded connection is passed to the handler with its buffered data") {
  Loop loop;
  TestHandler handler(loop.env);
  TestServer server(loop.env, handler, plain_options());
  auto body = [&]() -> Task<void> {
    RawClient client(loop.env, server.port());
    co_await client.send(
        "POST /upgrade HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\nahead");
    const std::string response = co_await client.read_through("ahead");
    CHECK(response.starts_with("HTTP/1.1 101 Switching Protocols\r\n"));
    CHECK(response.find("Upgrade: echo\r\nConnection: Upgrade\r\n") != std::string::npos);
    CHECK(response.ends_with("\r\n\r\nahead"));
    const std::string much(300'000, 'm');
    co_await client.send(much);
    const std::string back = co_await client.read(much.size());
    CHECK(back == much);
    client.finish();
    co_await client.read_all();
    CHECK(client.ended());

    // Stopping the server closes the connection.
    RawClient other(loop.env, server.port());
    co_await other.send("POST /upgrade HTTP/1.1\r\nHost: h\r\n\r\n");
    co_await other.read(12);
    co_await server.stop(5s);
    co_await other.read_all();
    CHECK(other.ended());
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("a read returns all TLS records that have arrived, up to its limit, and then the end") {
  Loop loop;
  int fds[2];
  REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds) == 0);
  Scratch scratch;
  Stream sender(loop.env.executor, fds[0], scratch), receiver(loop.env.executor, fds[1], scratch);
  const auto server = *TlsContext::for_server(server_tls(make_authority("ca")));
  const auto client = *TlsContext::for_client({.insecure_skip_verify = true});
  sender.set_tls(server->server_session(loop.clock.wall()));
  receiver.set_tls(*client->client_session(loop.clock.wall(), "localhost"));
  StreamBytes out(sender, scratch), in(receiver, scratch, "", 65'536);
  auto send = [&]() -> Task<void> {
    (void)co_await sender.handshake();  // the reads show any failure
    (void)co_await out.write({std::string(100'000, 'x')});
    out.finish();
  };
  auto body = [&]() -> Task<void> {
    TaskGroup group(loop.env.executor);
    group.spawn("sender", send());
    (void)co_await receiver.handshake();
    co_await group.join();
    for (const std::size_t size : {65'536U, 34'464U, 0U}) {
      const Result<std::string> read = co_await in.read();
      CHECK((read ? read->size() : SIZE_MAX) == size);
    }
  };
  loop.run(body());
}

TEST_CASE("only a client in the server's process is served without TLS") {
  struct Origin : Handler {
    Task<void> handle(Request request, Exchange& exchange) override {
      co_return exchange.respond(Response::text(request.connection->in_process ? 200 : 403, ""));
    }
  };
  Loop loop;
  Origin handler;
  ServerOptions options = plain_options();
  options.tls = server_tls(make_authority("ca"));
  Server server(loop.env, handler, options);
  ClientOptions client_options;
  client_options.tls.insecure_skip_verify = true;
  Client outside(loop.env, client_options);
  client_options.connector = [&]() -> Task<Result<UniqueFd>> {
    co_return server.connect_in_process();
  };
  Client inside(loop.env, client_options);
  auto status = [&](Client* client, std::string scheme) -> Task<int> {
    const std::string url = scheme + "://127.0.0.1:" + std::to_string(server.port());
    const auto response = co_await client->request(get(url + "/"));
    co_return response ? response->status : 0;
  };
  std::vector<int> statuses;
  auto body = [&]() -> Task<void> {
    statuses.push_back(co_await status(&inside, "http"));
    statuses.push_back(co_await status(&outside, "https"));
    statuses.push_back(co_await status(&outside, "http"));
    co_await server.stop(0s);
    statuses.push_back(co_await status(&inside, "http"));
  };
  CHECK_FALSE(server.connect_in_process().has_value());
  REQUIRE(server.listen().has_value());
  loop.run(body());
  CHECK(statuses == std::vector<int>{200, 403, 400, 0});
}

TEST_CASE("a relay keeps a half-closed connection for as long as data flows") {
  asio::io_context io;
  VirtualClock clock;
  Scratch scratch;
  int front[2], back[2];
  REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, front) == 0);
  REQUIRE(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, back) == 0);
  const UniqueFd client(front[0]), backend(back[0]);
  Stream one(io.get_executor(), front[1], scratch), other(io.get_executor(), back[1], scratch);
  StreamBytes to_client(one, scratch), to_backend(other, scratch);
  TaskGroup relay(io.get_executor());
  relay.spawn("relay", http::join(&clock, &to_client, &to_backend));
  ::shutdown(client.get(), SHUT_WR);
  for (int i = 0; i < 5; ++i) {
    char byte = 'x';
    CHECK(::send(backend.get(), &byte, 1, 0) == 1);
    clock.run_for(io, 20s);
    CHECK(::recv(client.get(), &byte, 1, 0) == 1);
  }
  CHECK(relay.size() == 1);
  clock.run_for(io, 11s);
  CHECK(relay.size() == 0);
}

TEST_CASE("long lists are streamed, with compression if accepted") {
  Loop loop;
  TestHandler handler(loop.env);
  const IssuedCertificate authority = make_authority("ca");
  ServerOptions options = plain_options();
  options.tls = server_tls(authority);
  TestServer server(loop.env, handler, options);
  ClientOptions client_options;
  client_options.tls.ca_pem = authority.certificate_pem;
  Client client(loop.env, client_options);
  auto body = [&]() -> Task<void> {
    for (const std::size_t n : {0, 1, 1000, 100'000}) {
      CAPTURE(n);
      auto list =
          co_await client.request(get(url_of(server, "/list?n=" + std::to_string(n), true)));
      REQUIRE(list.has_value());
      CHECK(list->body.size() == 5 * n);
      CHECK(list->headers.get("content-length") == std::to_string(5 * n));
    }
    auto large = co_await client.request(get(url_of(server, "/bytes?n=20000000", true)));
    REQUIRE(large.has_value());
    CHECK(large->body == std::string(20'000'000, 'b'));
    ClientRequest packed = get(url_of(server, "/list?n=100000", true));
    packed.headers.add("Accept-Encoding", "gzip");
    auto response = co_await client.request(packed);
    REQUIRE(response.has_value());
    CHECK(response->headers.get("Content-Encoding") == "gzip");
    CHECK(response->body.size() < 50'000);
    packed.url = url_of(server, "/list?n=10", true);
    response = co_await client.request(packed);
    CHECK_FALSE(response->headers.has("Content-Encoding"));
    client.close_idle();
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("a handler may ask to end with its connection") {
  Loop loop;
  TestHandler handler(loop.env);
  TestServer server(loop.env, handler, plain_options());
  REQUIRE(server.listen().has_value());
  auto body = [&]() -> Task<void> {
    RawClient client(loop.env, server.port());
    co_await client.send("GET /costly?ms=20 HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(co_await eventually(loop.clock, [&] { return handler.handled == 1; }));
    co_await client.send("GET /costly?ms=600000 HTTP/1.1\r\nHost: a\r\n\r\n");
    const std::string first = co_await client.read(12);
    CHECK(first.starts_with("HTTP/1.1 200"));
    CHECK(co_await eventually(loop.clock, [&] { return handler.handled == 2; }));
    CHECK(handler.watches == 1);
    client.close();
    CHECK(co_await eventually(loop.clock, [&] { return handler.watches == 0; }));
    co_await server.stop(0s);
  };
  loop.run(body());
}

}  // namespace stream_test
