// What is particular to connection threads. The other server tests run with and without them.
#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>

#include <thread>

#include "skiff/lib/base/unique_fd.hpp"
#include "unit/lib/http/server/http2_client.hpp"

namespace threads_test {

using namespace skiff;
using namespace skiff::http;
using namespace skiff::http::test;

namespace {

// Accepts the token "good", and counts calls on other threads than its creator's.
class TokenHandler final : public TestHandler {
 public:
  using TestHandler::TestHandler;

  Authentication authenticate(const Request& header) override {
    check_thread();
    ++authentications;
    if (on_authenticate) on_authenticate();
    return header.headers.get("token") == "good" ? Authentication::succeeded
                                                 : Authentication::failed;
  }
  std::string tenant(const Request& /*header*/) override {
    check_thread();
    return "someone";
  }
  Task<void> handle(Request request, Exchange& exchange) override {
    check_thread();
    if (request.path == "/impatient") return echo_after_timeout(&exchange);
    return TestHandler::handle(std::move(request), exchange);
  }

  std::function<void()> on_authenticate;
  int authentications = 0;
  bool timed_out = false;
  std::atomic<int> foreign_calls = 0;

 private:
  void check_thread() { foreign_calls += std::this_thread::get_id() != thread_ ? 1 : 0; }

  Task<void> echo_after_timeout(Exchange* exchange) {
    const auto stream = co_await exchange->upgrade(Headers());
    const auto early = co_await with_timeout(*env.clock, 1ms, std::string(), (*stream)->read());
    timed_out = early.has_error();
    const auto late = co_await (*stream)->read();
    (co_await (*stream)->write(Buffers{Buffer(*late)})).value();
  }

  const std::thread::id thread_ = std::this_thread::get_id();
};

}  // namespace

TEST_CASE("connection threads work while the event loop is blocked") {
  Loop loop;
  TestHandler handler(loop.env);
  std::atomic<int> prepared = 0, released = 0;
  ConnectionThreads threads{3, [&] {
                              ++prepared;
                              return std::shared_ptr<void>(nullptr, [&](void*) { ++released; });
                            }};
  ThreadedServer server(loop.env, handler, plain_options(), threads);
  auto body = [&]() -> Task<void> {
    CHECK(co_await eventually(loop.clock, [&] { return prepared == 3; }));
    const int fd = *start_connect(resolve("127.0.0.1", server.port())->front());
    pollfd ready{fd, POLLOUT};
    CHECK(::poll(&ready, 1, 20'000) == 1);
    CHECK(::send(fd, "GARBAGE\r\n\r\n", 11, 0) == 11);
    ready.events = POLLIN;
    CHECK(::poll(&ready, 1, 20'000) == 1);
    char start[12] = {};
    ::recv(fd, start, sizeof start, 0);
    CHECK(std::string_view(start, sizeof start) == "HTTP/1.1 400");
    ::close(fd);
    co_await server.stop(0s);
    CHECK(released == 3);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("a cancelled read of an upgraded connection loses no data") {
  Loop loop;
  TokenHandler handler(loop.env);
  TestServer server(loop.env, handler, plain_options());
  auto body = [&]() -> Task<void> {
    RawClient client(loop.env, server.port());
    co_await client.send("GET /impatient HTTP/1.1\r\nHost: h\r\n\r\n");
    CHECK(co_await eventually(loop.clock, [&] { return handler.timed_out; }));
    co_await client.send("late");
    const std::string response = co_await client.read_all();
    CHECK(response.ends_with("\r\n\r\nlate"));
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("HTTP/2 requests are authenticated before their bodies count against a limit") {
  Loop loop;
  TokenHandler handler(loop.env);
  const IssuedCertificate leaf = make_leaf(make_authority("ca"), {.common_name = "server"});
  ServerOptions options = plain_options();
  options.tls.emplace().identity = {leaf.certificate_pem, leaf.key_pem};
  TestServer server(loop.env, handler, options);
  auto body = [&]() -> Task<void> {
    Http2Client client(loop.env, server.port());
    const bool connected = co_await client.connect();
    REQUIRE(connected);
    const std::string large(200'000, 'x');
    const std::int32_t refused = client.send_request("POST", "/echo", large, Headers());
    std::vector<std::int32_t> small;
    for (int i = 0; i < 20; ++i) small.push_back(client.get("/hello"));
    CHECK(co_await client.until_ended(refused));
    CHECK(client.answer(refused).status == 401);
    for (const std::int32_t stream : small) {
      CHECK(co_await client.until_ended(stream));
      CHECK(client.answer(stream).body == "hello\n");
    }
    CHECK(handler.authentications == 21);

    Headers token;
    token.add("token", "good");
    const std::int32_t first = client.send_request("POST", "/echo", large, token);
    const std::int32_t second = client.send_request("POST", "/read?most=999999", large, token);
    CHECK(co_await client.until_ended(first));
    CHECK(co_await client.until_ended(second));
    CHECK(client.answer(first).body == large);
    CHECK(client.answer(second).body == "200000");
    CHECK(handler.authentications == 22);
    CHECK(handler.foreign_calls == 0);
    client.close();
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("all threads share one memory budget") {
  Loop loop;
  TokenHandler handler(loop.env);
  ServerOptions options = plain_options();
  options.budget = make_memory_budget(1024 * 1024);
  ThreadedServer server(loop.env, handler, options, {4});
  auto body = [&]() -> Task<void> {
    // Each holds over 100 KB, so at most ten fit.
    const std::string partial = "GET / HTTP/1.1\r\nX: " + std::string(105'000, 'x');
    std::vector<std::unique_ptr<RawClient>> clients;
    for (int i = 0; i < 32; ++i) {
      clients.push_back(std::make_unique<RawClient>(loop.env, server.port()));
      co_await clients.back()->send(partial);
    }
    const auto& evictions =
        loop.metrics.counter("skiff_http_evictions_total", "", {"server"}, {options.name});
    CHECK(co_await eventually(loop.clock, [&] { return evictions.value() >= 22; }));
    CHECK(co_await eventually(loop.clock, [&] { return server.connections() <= 10; }));
    co_await server.stop(0s);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("evicted connections release their memory while the event loop is blocked") {
  Loop loop;
  TokenHandler handler(loop.env);
  ServerOptions options = plain_options();
  options.budget = make_memory_budget(200 * 1024);
  ThreadedServer server(loop.env, handler, options, {2});
  auto body = [&]() -> Task<void> {
    // Each arrives in one read and holds over 20 KB, so at most ten fit.
    const std::string request =
        "GET /hello HTTP/1.1\r\nHost: h\r\nX: " + std::string(21'000, 'x') + "\r\n\r\n";
    std::vector<UniqueFd> clients;
    for (int i = 0; i < 32; ++i) {
      const int fd = *start_connect(resolve("127.0.0.1", server.port())->front());
      clients.emplace_back(fd);
      CHECK(::fcntl(fd, F_SETFL, 0) == 0);  // blocking, so that the event loop does not run
      ::send(fd, request.data(), request.size(), MSG_NOSIGNAL);
    }
    const auto& evictions =
        loop.metrics.counter("skiff_http_evictions_total", "", {"server"}, {options.name});
    const auto released = [&] { return evictions.value() >= 22 && server.connections() <= 10; };
    for (int i = 0; i < 1000 && !released(); ++i) ::poll(nullptr, 0, 5);
    CHECK(released());
    co_await server.stop(0s);
    // At least twelve had ended, and taken their headers out of the event loop's queue.
    CHECK(handler.authentications <= 20);
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("the server stops while an HTTP/2 watch waits for its authentication") {
  Loop loop;
  TokenHandler handler(loop.env);
  const IssuedCertificate leaf = make_leaf(make_authority("ca"), {.common_name = "server"});
  ServerOptions options = plain_options();
  options.tls.emplace().identity = {leaf.certificate_pem, leaf.key_pem};
  ThreadedServer server(loop.env, handler, options, {1});
  TaskGroup stopping(loop.env.executor);
  handler.on_authenticate = [&] { stopping.spawn("stop", server.stop(0s)); };
  auto body = [&]() -> Task<void> {
    Http2Client client(loop.env, server.port());
    const bool connected = co_await client.connect();
    REQUIRE(connected);
    const std::int32_t watch = client.get("/watch");
    co_await client.until([&] { return client.answer(watch).status != 0; });
    CHECK(handler.authentications == 1);
    CHECK(co_await eventually(loop.clock, [&] { return stopping.size() == 0; }));
    client.close();
    co_await stopping.join();
  };
  REQUIRE(server.listen().has_value());
  loop.run(body());
}

TEST_CASE("listen fails if a connection thread cannot be prepared") {
  Loop loop;
  TestHandler handler(loop.env);
  std::atomic<int> calls = 0, released = 0;
  const auto prepare = [&] {
    if (++calls == 2) throw std::runtime_error("no more threads");
    return std::shared_ptr<void>(nullptr, [&, owner = std::this_thread::get_id()](void*) {
      if (std::this_thread::get_id() == owner) ++released;
    });
  };
  {
    ThreadedServer server(loop.env, handler, plain_options(), {3, prepare});
    const Result<void> listening = server.listen();
    REQUIRE(listening.has_error());
    CHECK(listening.error().message.find("no more threads") != std::string::npos);
  }
  CHECK(released == calls - 1);
}

TEST_CASE("clients may disconnect, and the server may stop, at any point of a request") {
  const std::array paths{"/hello", "/watch", "/flood", "/stream?n=50", "/upgrade", "/slow?ms=2"};
  for (std::uint64_t seed = 0; seed < 20; ++seed) {
    Loop loop;
    TokenHandler handler(loop.env);
    SeededRandom random(seed);
    ThreadedServer server(loop.env, handler, plain_options(), {3});
    auto body = [&]() -> Task<void> {
      std::array<std::unique_ptr<RawClient>, 8> clients;
      for (int i = 0; i < 60; ++i) {
        auto& client = clients[random.below(clients.size())];
        client = std::make_unique<RawClient>(loop.env, server.port());
        const std::string path = paths[random.below(paths.size())];
        co_await client->send("GET " + path + " HTTP/1.1\r\nHost: h\r\n\r\n");
        if (random.below(4) == 0) co_await client->read(1);
      }
      co_await server.stop(seed % 2 == 0 ? 0ms : 5ms);
      CHECK(handler.handled > 0);
      CHECK(handler.watches == 0);
      CHECK(handler.foreign_calls == 0);
    };
    REQUIRE(server.listen().has_value());
    loop.run(body());
  }
}

}  // namespace threads_test
