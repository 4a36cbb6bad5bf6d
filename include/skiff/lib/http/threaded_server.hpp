// An HTTP server (server.hpp) whose connections run on other threads than its handler. Accepting,
// TLS, HTTP framing and socket I/O happen on connection threads. The handler stays on the event
// loop, and needs no locks. See docs/decisions/0001-strands.md.
//
// With threads, these rules apply in addition to those of Server:
// - BodyHandler::reads_body(), ServerOptions::format_rejection and env.clock are called on the
//   connection threads.
// - The Buffers of a response are read and released there, even after a write was cancelled.
// - An Exchange is never an Http2Stream.
#pragma once

#include "skiff/lib/http/server.hpp"

namespace skiff::http {

struct ConnectionThreads {
  std::size_t count = 0;  // 0: connections run on the event loop, as in Server
  // If set, called first on each thread. The result is released on that thread when it ends.
  // If it throws, listen() fails.
  std::function<std::shared_ptr<void>()> prepare;
};

// All methods are called on the event loop, and behave like those of Server.
class ThreadedServer {
 public:
  ThreadedServer(Env env, Handler& handler, ServerOptions options, ConnectionThreads threads);
  ThreadedServer(const ThreadedServer&) = delete;
  ThreadedServer& operator=(const ThreadedServer&) = delete;
  ~ThreadedServer();

  Result<void> listen();
  std::uint16_t port() const noexcept;
  Result<void> set_tls(TlsServerOptions tls);
  std::size_t connections() const noexcept;
  // Also joins the threads. The calling coroutine ignores cancellation from then on.
  Task<void> stop(Duration grace = 5s);

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace skiff::http
