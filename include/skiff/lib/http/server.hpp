// HTTP server (RFC 9110): HTTP/1.1 over TLS or plain, and HTTP/2 over TLS for clients that offer
// it. Everything runs on the event loop; idle connections hold no buffers.
//
// A connection is anonymous until it presents a verified client certificate or the handler
// authenticates one of its requests. Anonymous connections share their server's MemoryBudget, and
// authenticated ones a budget for the whole process (docs/reference/limits.md).
//
//   class Hello : public http::Handler {
//     Task<void> handle(http::Request request, http::Exchange& exchange) override {
//       exchange.respond(http::Response::text(200, "hello\n"));
//       co_return;
//     }
//   };
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/byte_stream.hpp"
#include "skiff/lib/http/message.hpp"
#include "skiff/lib/http/tls.hpp"

namespace skiff::http {

// The response side of one request. Owned by the connection and valid until handle() returns. Call
// exactly one of respond(), start() and upgrade(), once; if none is called, the response is 500.
// Independent of the HTTP version, except that only HTTP/1.1 has upgrades.
class Exchange {
 public:
  virtual ~Exchange() = default;

  // Sets the complete response, which is sent when handle() returns. For HEAD, the body is dropped.
  virtual void respond(Response response) = 0;

  // Sends the response header; the body follows through write(), with `response.body` as its first
  // part. From now on the handler is cancelled if the client disconnects.
  virtual Task<Result<void>> start(Response response) = 0;
  // Sends the next part of the body, in one system call if possible, and returns when the
  // connection has accepted it. Fails with Code::canceled if the client disconnects or reads
  // nothing for Limits::write_stall.
  virtual Task<Result<void>> write(Buffers part) = 0;
  // After start(): aborts the connection (the stream in HTTP/2) when handle() returns, so that the
  // client sees an incomplete body. Otherwise, returning ends the body normally.
  virtual void abort() noexcept = 0;

  // Responds with 101 and returns the connection. `headers` must name the protocol in Upgrade;
  // Connection: Upgrade is added. The stream is valid until handle() returns, which closes the
  // connection. Under HTTP/2, fails with Code::bad_request without responding.
  virtual Task<Result<ByteStream*>> upgrade(Headers headers) = 0;

  // Returns true if a response has been set or started.
  virtual bool responded() const noexcept = 0;

  // From now on the handler is cancelled if the client disconnects, or has already. For expensive
  // work that has no effect but the response. Not before upgrade().
  virtual void cancel_on_disconnect() {}
  // Reports that the handler verified the client's credentials, for those that
  // Handler::authenticate() cannot verify without waiting.
  virtual void mark_authenticated() {}
  // Declares how many bytes of the response the handler may buffer while a write() is blocked, so
  // that they count against the MemoryBudget.
  virtual void set_read_ahead(std::size_t /*bytes*/) {}
};

enum class Authentication : std::uint8_t {
  unknown,  // the handler needs no credentials, or cannot verify them without waiting
  failed,   // the credentials are missing or invalid
  succeeded,
};

class Handler {
 public:
  virtual ~Handler() = default;
  // Called on the event loop, concurrently for many requests. Cancelled when the client disconnects
  // from a started or upgraded exchange, and when the server stops. Other requests are not
  // cancelled on disconnect unless they ask for it, so that their changes are completed.
  virtual Task<void> handle(Request request, Exchange& exchange) = 0;
  // Called for each request on an anonymous connection once its header is complete. The result
  // selects memory limits and grants no access. `header.connection` is null.
  virtual Authentication authenticate(const Request& /*header*/) { return Authentication::unknown; }
  // Returns the tenant that is charged for the memory of an authenticated connection. When memory
  // is short, tenants that hold much of it are refused and evicted first. Called like
  // authenticate(), until it returns a name. A connection with a client certificate belongs to its
  // common name instead.
  virtual std::string tenant(const Request& /*header*/) { return ""; }
};

// Limits the estimated memory of anonymous connections: `bytes` for requests and unsent responses,
// and a share of the process's memory for the TLS and HTTP/2 state that every connection has. Over
// the limit, the connections that have held the most memory for the longest time without progress
// are closed, and requests get 429 until that memory has been released. Several servers may share
// one.
class MemoryBudget;
std::shared_ptr<MemoryBudget> make_memory_budget(std::size_t bytes);

// From Pressure::high on, an authenticated client has this long to read a large response.
inline constexpr Duration kMaxReadTimeWhileLow = 10s;

struct Limits {
  std::size_t header_bytes = 256 * 1024;     // request line and fields; 431 if exceeded
  std::size_t header_fields = 1000;          // 431 if exceeded
  std::size_t body_bytes = 3 * 1024 * 1024;  // 413 if exceeded, as in kube-apiserver
  std::size_t connections = 20'000;          // at the limit, accepting pauses until one closes
  std::size_t streams = 250;                 // concurrent streams per HTTP/2 connection
  Duration handshake = 10s;
  Duration header_read = 15s;  // from the first byte to the end of the header; then 408
  Duration body_stall = 30s;   // time without body data; then 408
  Duration idle = 120s;        // between requests
  Duration write_stall = 60s;  // time the client may go without reading
};

// A rejection by the HTTP server itself rather than by the handler.
struct Rejection {
  int status = 400;     // 400, 401, 408, 413, 429, 431, 500 or 501
  std::string message;  // one sentence
};

struct ServerOptions {
  std::string address = "0.0.0.0";         // IP address; "::" also accepts IPv4
  std::uint16_t port = 0;                  // 0: any free port
  std::string port_flag = "--https-port";  // named in the message when the port is busy
  // An already listening socket to take ownership of, instead of binding `address` and `port`.
  std::optional<int> socket;
  std::optional<TlsServerOptions> tls;  // empty: plain text
  bool h2c = false;  // also accept cleartext HTTP/2 with prior knowledge (RFC 9113 section 3.3)
  Limits limits;
  std::shared_ptr<MemoryBudget> budget;  // null: 32 MiB for this server alone
  // Formats the server's own rejections, e.g. as a Kubernetes Status. If unset, they are plain
  // text.
  std::function<Response(const Rejection&)> format_rejection;
  std::string name = "server";  // label of the metrics
};

class Server {
 public:
  // `handler` outlives the server.
  Server(Env env, Handler& handler, ServerOptions options);
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;
  ~Server();  // after stop(), or if listen() was never called or failed

  // Binds and starts to accept. Connections are served in the server's own task group.
  Result<void> listen();
  std::uint16_t port() const noexcept;  // the bound port

  // Returns the client's end of a new connection: a non-blocking socket that no other process can
  // reach, so it has no TLS. Fails with Code::unavailable unless the server is listening.
  Result<UniqueFd> connect_in_process();

  // New connections use `tls`; existing ones are unaffected. Nothing changes on failure.
  Result<void> set_tls(TlsServerOptions tls);

  std::size_t connections() const noexcept;

  // For a socket that another process has taken over: stops accepting, and asks each client to
  // reconnect after its next response. Interrupts nothing. Returns when no connection is left, so
  // give it a time limit, and then call stop().
  Task<void> drain();
  // Shuts down gracefully: stops accepting, closes idle connections, and cancels started and
  // upgraded exchanges (ending started bodies normally). Other requests are cancelled after
  // `grace`. Returns when all have ended. Call once.
  Task<void> stop(Duration grace = 5s);

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace skiff::http
