// A real-time event loop, a server with a multi-purpose handler, and a raw client.
#pragma once

#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <ctime>
#include <memory>
#include <string>

#include "skiff/lib/http/bodies.hpp"
#include "skiff/lib/http/threaded_server.hpp"
#include "sockets.hpp"
#include "stream.hpp"

namespace skiff::http::test {

struct Loop {
  asio::io_context io{1};
  RealClock clock;
  SystemRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{1};
  Env env{io.get_executor(), &clock, &random, &metrics, &blocking};

  // Runs until `body` is done; half a minute is a hang.
  void run(Task<void> body) {
    TaskGroup group(io.get_executor());
    group.spawn("test", std::move(body));
    io.restart();
    io.run_for(30s);
    REQUIRE(group.size() == 0);
  }
};

// Makes the test case run twice: with connections on the event loop, and on two threads.
struct TestServer : ThreadedServer {
  TestServer(Env env, Handler& handler, ServerOptions options)
      : ThreadedServer(std::move(env), handler, std::move(options), {thread_count()}) {}
  static std::size_t thread_count() { return GENERATE(0U, 2U); }
};

// Paths: /hello, /close (asks to close the connection), /echo (the body, and what was asked as
// headers), /bytes?n=N, /list?n=N (many pieces), /stream?n=N, /known?n=N&send=M (announces N bytes,
// sends M), /abort, /watch (until cancelled), /flood (writes until it fails), /slow?ms=N, /none (no
// answer), /throw, /whoami (client certificate), /upgrade (echoes bytes), /read?most=N (reads the
// body itself, at least N bytes of it unless it is shorter, and says how many), /wait (a plain
// answer after release is set), /costly?ms=N (ends with its client, and counts as a watch).
class TestHandler : public BodyHandler {
 public:
  explicit TestHandler(Env e) : env(std::move(e)) {}
  Task<void> handle(Request request, Exchange& exchange) override;
  bool reads_body(const Request& header) override { return header.path == "/read"; }

  Env env;
  int handled = 0;
  int watches = 0;    // running
  int canceled = 0;   // watches ended by cancellation
  std::string flood;  // why the flood ended
  std::size_t flooded = 0;
  bool wait_finished = false;

 private:
  Task<void> watch(Exchange& exchange);
  Task<void> echo_bytes(Exchange& exchange);
  Task<void> write_flood(Exchange& exchange);
  static Task<void> count_body(std::size_t length, std::size_t limit, Exchange& exchange);
};

// Sends and receives bytes as they are.
class RawClient {
 public:
  RawClient(Env env, std::uint16_t port);
  Task<void> send(std::string bytes);
  // Reads until `count` bytes, EOF, or `timeout` without data.
  Task<std::string> read(std::size_t count, Duration timeout = 5s);
  Task<std::string> read_all(Duration timeout = 5s) { return read(SIZE_MAX, timeout); }
  // Reads until the data ends with `last`, and then briefly for anything that follows.
  Task<std::string> read_through(std::string last);
  bool ended() const { return ended_; }  // the server closed
  void finish() { stream_.shutdown_write(); }
  void close() { stream_.close(); }
  void shrink_window();

 private:
  Task<Result<std::string>> read_part(std::size_t limit);
  Env env_;
  Scratch scratch_;
  Stream stream_;
  bool ended_ = false;
};

// Waits until `condition` holds; false after five seconds.
template <class F>
Task<bool> eventually(Clock& clock, F condition) {
  for (int i = 0; i < 1000; ++i) {
    if (condition()) co_return true;
    co_await clock.sleep_for(5ms);
  }
  co_return false;
}

inline ServerOptions plain_options() {
  ServerOptions o;
  o.address = "127.0.0.1";
  return o;
}

inline std::string url_of(const auto& server, std::string_view path, bool tls = false) {
  return (tls ? "https://127.0.0.1:" : "http://127.0.0.1:") + std::to_string(server.port()) +
         std::string(path);
}

inline ClientRequest get(std::string url) {
  ClientRequest r;
  r.url = std::move(url);
  return r;
}

// --- certificates -------------------------------------------------------------------------------

struct IssuedCertificate {
  std::string certificate_pem;
  std::string key_pem;
};
struct LeafSpec {
  std::string common_name;
  std::string organization;
  std::string alternative_names = "DNS:localhost,IP:127.0.0.1";  // OpenSSL's notation
  std::time_t issued_at = std::time(nullptr);
  long valid_from = -3600;  // seconds after issued_at
  long valid_for = 24 * 3600;
};
IssuedCertificate make_authority(const std::string& name);
IssuedCertificate make_leaf(const IssuedCertificate& authority, const LeafSpec& spec);

}  // namespace skiff::http::test
