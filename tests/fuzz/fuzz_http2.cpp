// Fuzzes HTTP/2 frames: the connection always terminates, and no invalid request reaches the
// handler.
#include <sys/socket.h>
#include <unistd.h>

#include <string>

#include "fuzz.hpp"
#include "http2_frames.hpp"
#include "server/connection.hpp"

using namespace skiff;
using namespace skiff::http;

namespace {

constexpr std::string_view kPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

struct Echo final : Handler {
  Task<void> handle(Request request, Exchange& exchange) override {
    SKIFF_ASSERT(!request.method_name.empty() && !request.path.empty(), "a request has a target");
    SKIFF_ASSERT(request.body.size() <= 1000, "bodies are bounded");
    if (request.method == Method::get) {
      const Result<void> started = co_await exchange.start(Response::text(200, request.target));
      if (!started) co_return;
      // The input may have reset the stream.
      (void)co_await exchange.write(Buffers{Buffer(std::string(100'000, 'x'))});
    } else {
      exchange.respond(Response::text(200, std::move(request.body)));
    }
  }
};

ServerOptions strict() {
  ServerOptions options;
  options.limits.header_bytes = 2000;
  options.limits.body_bytes = 1000;
  options.limits.streams = 5;
  return options;
}

struct Program {
  asio::io_context io{1};
  RealClock clock;
  SeededRandom random{1};
  BlockingPool blocking{0};
  Echo handler;
  ServerCore core{Env{io.get_executor(), &clock, &random, nullptr, &blocking}, handler, strict()};

  void serve(std::string_view bytes) {
    int ends[2];
    SKIFF_ASSERT(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0, "socketpair");
    (void)!::write(ends[1], bytes.data(), bytes.size());
    ::shutdown(ends[1], SHUT_WR);
    Connection connection(core, ends[0]);
    connection.begin(Version::http2);
    io.restart();
    while (core.ended.empty()) {
      SKIFF_ASSERT(io.run_one_for(std::chrono::seconds(10)) > 0, "a connection that hangs");
    }
    core.ended.clear();
    while (connection.tasks.size() > 0) io.run_one();
    ::close(ends[1]);
  }
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static Program program;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  const std::string start = std::string(kPreface) + frames_of({"\x04\0\0\0", 4});
  program.serve(start + frames_of(text));
  if (size % 8 == 0) program.serve(start + std::string(text));
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  using namespace std::string_view_literals;
  static constexpr std::string_view kSeeds[] = {
      "\x01\x05\x01\x06\x82\x87\x84\x41\x01h"sv,                       // GET /
      "\x01\x04\x01\x06\x83\x87\x84\x41\x01h\x00\x01\x01\x05hello"sv,  // POST / with a body
      "\x01\x05\x03\x0c\x82\x87\x41\x01h\x44\x04/a?b\x50"sv,
      "\x01\x01\x05\x03\x82\x87\x84\x09\x04\x05\x03\x41\x01h"sv,  // in two pieces
      "\x01\x04\x01\x0f\x83\x87\x84\x41\x01h\x0f\x14\x0c"
      "100-continue"sv,
      "\x03\x00\x01\x04\0\0\0\x08"sv,  // RST_STREAM
      "\x06\x00\x00\x08"
      "12345678"sv,                          // PING
      "\x08\x00\x01\x04\0\0\xff\xff"sv,      // WINDOW_UPDATE
      "\x07\x00\x00\x08\0\0\0\0\0\0\0\0"sv,  // GOAWAY
      "\x04\x00\x00\x06\x00\x04\0\0\0\0"sv,  // SETTINGS: no window at first
      "\x02\x00\x03\x05\x80\0\0\x01\x10"sv,  // PRIORITY
  };
  return kSeeds;
}
