// gRPC without TLS: over Unix sockets for plugins and CRI runtimes, and over TCP for probes.
// Messages are encoded protobuf (message.hpp); there is no generated code.
//
// Each call opens its own connection, so a restart of the server needs no special
// handling. HTTP/2 is that of lib/http. Use only on the strand of `env`.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "skiff/lib/base/env.hpp"

namespace skiff::grpc {

// Longer messages are refused, as gRPC's libraries do by default.
inline constexpr std::size_t kMaxMessage = 4 << 20;

// Makes a unary call. `method` has the form "/csi.v1.Node/NodeGetInfo". Error messages match
// grpc-go ("rpc error: code = NotFound desc = no such volume"). The code is unavailable (no
// listener), timeout, not_acceptable (method not implemented), or else the closest match to the
// gRPC status.
Task<Result<std::string>> call(Env env, std::string socket, std::string method, std::string request,
                               Duration timeout, std::size_t max_response = kMaxMessage);

// Whether a server listens on the Unix socket. Makes no call.
Task<bool> is_listening(Env env, std::string socket);

// Request headers of a call over TCP.
struct CallHeaders {
  std::string authority = "localhost";
  std::string user_agent = "grpc-skiff";
};
// Like call(), on a connected socket, which is closed afterwards. There is no timeout: the caller
// cancels the task.
Task<Result<std::string>> call_over_tcp(asio::ip::tcp::socket socket, CallHeaders headers,
                                        std::string method, std::string request,
                                        std::size_t max_response);

// A server-streaming call.
class Stream {
 public:
  virtual ~Stream() = default;  // ends the call
  // Returns the next message, or nullopt when the stream ends normally.
  virtual Task<Result<std::optional<std::string>>> next() = 0;
};
Task<Result<std::unique_ptr<Stream>>> open_stream(Env env, std::string socket, std::string method,
                                                  std::string request);

// A server for unary calls.
class Server {
 public:
  using Method = std::function<Task<Result<std::string>>(std::string request)>;
  // `methods` is keyed by full method name, as in call().
  Server(Env env, std::map<std::string, Method> methods);
  ~Server();  // call stop() first

  // Listens on `path`, replacing a stale socket file.
  Result<void> listen(const std::string& path);
  Task<void> stop();

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace skiff::grpc
