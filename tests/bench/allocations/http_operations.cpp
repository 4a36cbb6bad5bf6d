// HTTP/1.1 requests on a kept loopback connection, directly and through the ingress proxy.
#include <boost/asio/write.hpp>

#include "counter.hpp"
#include "proxy/forward.hpp"
#include "support/loop.hpp"

namespace skiff::allocations {
namespace {

constexpr std::string_view kRequest =
    "GET /api/v1/namespaces/default/pods/web?timeout=32s HTTP/1.1\r\n"
    "Host: cluster.example\r\n"
    "User-Agent: kubectl/v1.36.0 (linux/amd64)\r\n"
    "Accept: application/json\r\n"
    "Accept-Encoding: gzip\r\n"
    "Authorization: Bearer 0123456789abcdef0123456789abcdef\r\n\r\n";
constexpr std::string_view kBody = "hello";

class Hello final : public http::Handler {
  Task<void> handle(http::Request /*request*/, http::Exchange& exchange) override {
    exchange.respond(http::Response::text(200, std::string(kBody)));
    co_return;
  }
};

class LocalServer {
 public:
  LocalServer(test::Loop& loop, http::Handler& handler)
      : loop_(loop), server_(loop.env, handler, {.address = "127.0.0.1"}) {
    server_.listen().value();
  }
  ~LocalServer() {
    TaskGroup group(loop_.env.executor);
    group.spawn("stop", server_.stop());
    while (group.size() > 0) loop_.run(1ms);
  }

  std::uint16_t port() const { return server_.port(); }

  Cost measure_requests(std::string operation) {
    asio::io_context client_io;
    asio::ip::tcp::socket client(client_io);
    client.connect({asio::ip::address_v4::loopback(), port()});
    return measure(std::move(operation), [&](int) { return [&] { round_trip(client); }; });
  }

 private:
  void round_trip(asio::ip::tcp::socket& client) {
    asio::write(client, asio::buffer(kRequest));
    // Asio's cache of coroutine frames lasts for one call. With one handler for each call, the
    // count does not depend on when the kernel delivers the data.
    loop_.io.restart();
    while (client.available() == 0) loop_.io.poll_one();
    while (loop_.io.poll_one() > 0) {
    }
    char buffer[1024];
    const std::string_view response(buffer, client.read_some(asio::buffer(buffer)));
    SKIFF_ASSERT(response.starts_with("HTTP/1.1 200") && response.ends_with(kBody),
                 "a request failed");
  }

  test::Loop& loop_;
  http::Server server_;
};

}  // namespace

void measure_http(Costs& costs) {
  test::Loop loop;
  Hello hello;
  LocalServer backend(loop, hello);
  costs.push_back(backend.measure_requests("http1-request"));

  test::Tasks tasks(loop);
  const serving::Report ignore = [](const api::Value&) { return true; };
  ingress::Forwarder forwarder(loop.env, tasks.group, loop.blocking, loop.blocking, 0, ignore);
  LocalServer proxy(loop, forwarder);
  ingress::Updates<ingress::Pool> pools;
  const std::string endpoint = "127.0.0.1:" + std::to_string(backend.port());
  pools["web"] = ingress::Pool{.endpoints = {endpoint}};
  forwarder.backends().update(pools);
  const ingress::Route route{
      .name = "ingress/default/web", .ports = {proxy.port()}, .backends = {{"web"}}};
  tasks.group.spawn("routes", forwarder.routing().set_routes({route}));
  loop.run();
  costs.push_back(proxy.measure_requests("http1-request-through-ingress"));
}

}  // namespace skiff::allocations
