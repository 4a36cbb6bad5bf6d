// HTTP server (RFC 9110): HTTP/1.1 over TLS or plain, and HTTP/2 over TLS for clients that offer
// it. Everything runs on the loop; what is idle holds no buffers.
//
// A connection is anonymous until it presents a verified client certificate or the handler
// authenticates one of its requests. Anonymous connections share a MemoryBudget; authenticated ones
// are subject to the per-request limits only.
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

#include "skiff/base/env.hpp"
#include "skiff/http/byte_stream.hpp"
#include "skiff/http/message.hpp"
#include "skiff/http/tls.hpp"

namespace skiff::http {

// One request being answered. Belongs to the connection and lives until handle() returns. Of
// respond, start and upgrade exactly one is called, once; a handler that calls none has answered
// 500. Knows no version of HTTP, but that only HTTP/1.1 has upgrades.
class Exchange {
 public:
  virtual ~Exchange() = default;

  // The whole answer; it is sent when handle() returns. The answer to HEAD loses its body on the
  // way out.
  virtual void respond(Response response) = 0;

  // Sends the head of an answer whose body follows through write() (`response.body` is its first
  // part). From now on the handler's task is cancelled as soon as the client goes away.
  virtual Task<Result<void>> start(Response response) = 0;
  // Sends one more part of the body, all pieces with one system call where they fit, and returns
  // when the connection has taken them. Fails with Code::canceled once the client is gone, and when
  // it takes nothing for Limits::write_stall.
  virtual Task<Result<void>> write(Buffers part) = 0;
  // After start(): the connection (in HTTP/2 the stream) breaks when handle() returns, so that the
  // client sees that the body is incomplete. Without it, returning ends the body properly.
  virtual void abort() noexcept = 0;

  // Answers 101 with these headers (Connection: Upgrade is added; name the protocol in Upgrade) and
  // hands the connection over. The stream lives until handle() returns; then the connection closes.
  // Code::bad_request under HTTP/2, and the exchange is unanswered: clients ask for upgrades over
  // HTTP/1.1.
  virtual Task<Result<ByteStream*>> upgrade(Headers headers) = 0;

  // Something was sent or is about to be.
  virtual bool answered() const noexcept = 0;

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
  // Runs on the loop, many calls at once. Cancelled when the client leaves a started or upgraded
  // exchange, and when the server stops. A plain answer is not cancelled when the client leaves:
  // what it does to the cluster is done whole.
  virtual Task<void> handle(Request request, Exchange& exchange) = 0;
  // Called for each request on an anonymous connection once its header is complete. The result
  // selects memory limits and grants no access. `header.connection` is null.
  virtual Authentication authenticate(const Request& /*header*/) { return Authentication::unknown; }
};

// Limits the estimated memory of anonymous connections: TLS and HTTP/2 state, requests and unsent
// responses. Over the limit, the connections that have held the most memory for the longest time
// without progress are closed, and requests get 429 until that memory has been released. Servers on
// the same loop may share one.
class MemoryBudget;
std::shared_ptr<MemoryBudget> make_memory_budget(std::size_t bytes);

struct Limits {
  std::size_t header_bytes = 256 * 1024;     // request line and fields; beyond: 431
  std::size_t header_fields = 1000;          // beyond: 431
  std::size_t body_bytes = 3 * 1024 * 1024;  // beyond: 413 (as kube-apiserver)
  std::size_t connections = 20'000;          // beyond: not accepted until one closes
  std::size_t streams = 250;                 // requests at a time on a connection of HTTP/2
  Duration handshake = 10s;
  Duration header_read = 15s;  // from a request's first byte to the end of its header; beyond: 408
  Duration body_stall = 30s;   // without a byte of the body; beyond: 408
  Duration idle = 120s;        // between requests
  Duration write_stall = 60s;  // the client takes nothing of what it asked for
};

// Why the server itself refused a request.
struct Refusal {
  int status = 400;     // 400, 401, 408, 413, 429, 431, 500 or 501
  std::string message;  // one sentence
};

struct ServerOptions {
  std::string address = "0.0.0.0";         // numeric; "::" takes IPv4 too
  std::uint16_t port = 0;                  // 0: any free one
  std::string port_flag = "--https-port";  // named in the message when the port is busy
  // A socket that listens already, which the server takes over in place of address and port.
  std::optional<int> socket;
  std::optional<TlsServerOptions> tls;  // empty: plain text
  bool h2c = false;  // plain text may be HTTP/2 too, from its first byte (RFC 9113 section 3.3)
  Limits limits;
  std::shared_ptr<MemoryBudget> budget;  // null: 32 MiB for this server alone
  // Body of the server's own refusals (a Kubernetes Status, say); empty: plain text.
  std::function<Response(const Refusal&)> format_refusal;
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
  std::uint16_t port() const noexcept;  // the bound one

  // New connections use `tls`; those that stand keep what they have. Nothing changes on failure.
  Result<void> set_tls(TlsServerOptions tls);

  std::size_t connections() const noexcept;

  // Stops accepting, closes idle connections, cancels started and upgraded exchanges (a started
  // body is ended properly), gives plain answers `grace` to finish, then cancels them too. Returns
  // when nothing is left. Call once.
  Task<void> stop(Duration grace = 5s);

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace skiff::http
