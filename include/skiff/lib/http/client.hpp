// HTTP/1.1 client over TLS or plain text, with a keep-alive connection pool. It does not follow
// redirects, and uses a proxy only after allow_proxy() (proxy.hpp).
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/byte_stream.hpp"
#include "skiff/lib/http/message.hpp"
#include "skiff/lib/http/tls.hpp"

namespace skiff::http {

struct Pool;

struct ClientRequest {
  Method method = Method::get;
  std::string method_name;  // used with Method::other
  std::string url;          // absolute: "https://10.0.0.1:6443/api/v1/pods"
  // Host, Content-Length and User-Agent are added. Send a request with an Upgrade header through
  // stream().
  Headers headers;
  std::string body;
  // Covers the whole response for request(), and the response header for stream(). 0: no timeout.
  Duration timeout = 30s;
  // Set to true once part of the request may have reached the server; until then, any request is
  // safe to retry elsewhere. Must outlive the call; may be null.
  bool* sent = nullptr;
  std::size_t max_body = 64 * 1024 * 1024;  // request() only; Code::too_large if exceeded
};

// Any HTTP status counts as a response. An Error means that none was received: Code::unavailable
// (server unreachable or connection lost), Code::timeout, Code::unauthorized (server certificate
// verification failed) or Code::bad_request (invalid URL).
struct ClientResponse {
  int status = 0;
  Headers headers;
  std::string body;
};

// A response with a streamed body. Not reading applies backpressure through TCP flow control.
// Destroying it before the end closes the connection.
class ResponseStream {
 public:
  virtual ~ResponseStream() = default;
  virtual int status() const noexcept = 0;
  virtual const Headers& headers() const noexcept = 0;
  // Returns at least one byte, or "" at the end of the body. Fails with Code::unavailable if the
  // connection is lost earlier.
  virtual Task<Result<std::string>> read() = 0;
  // Reads the rest of the body. Fails with Code::too_large if it exceeds `limit` bytes.
  virtual Task<Result<std::string>> read_all(std::size_t limit) = 0;
  // Takes the connection after status 101. Call once. It may outlive this object and the Client.
  virtual std::unique_ptr<ByteStream> upgraded() = 0;
};

// Returns a connected, non-blocking stream socket.
using Connector = std::function<Task<Result<UniqueFd>>()>;

struct ClientOptions {
  TlsClientOptions tls;
  Duration connect_timeout = 10s;      // name lookup, TCP and TLS together
  Duration idle_timeout = 90s;         // of pooled connections
  std::size_t max_idle_per_host = 32;  // idle connections only
  std::size_t max_header_bytes = 256 * 1024;
  std::string user_agent = "skiff";  // default User-Agent; "" sends none
  // The most that read() returns on an upgraded connection, at least 32 KiB. With more, a
  // relay needs less CPU time, and holds more memory while its receiver is stalled.
  std::size_t upgraded_read_bytes = 32 * 1024;
  Connector connector = nullptr;  // if set, replaces TCP connections to the hosts of all URLs
};

// Use only on the event loop. Must outlive its requests; streams may outlive it.
class Client {
 public:
  explicit Client(Env env, ClientOptions options = {});
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;
  ~Client();

  // Invalid TLS settings are reported here, by every https request.
  Task<Result<ClientResponse>> request(ClientRequest request);
  Task<Result<std::unique_ptr<ResponseStream>>> stream(ClientRequest request);

  // Connections made from now on use these settings; idle ones are closed. Nothing changes on
  // failure.
  Result<void> set_tls(TlsClientOptions tls);

  void close_idle() noexcept;

 private:
  std::shared_ptr<Pool> pool_;  // streams that are still being read keep it alive
};

}  // namespace skiff::http
