// gRPC without TLS: over Unix sockets for CSI drivers and plugins, and over TCP for probes.
// Messages are protobuf's bytes (message.hpp); there is no generated code.
//
// Each call has a connection of its own: calls are rare, and a plug-in that was started again needs
// no care. Belongs to the loop. The library below is nghttp2.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "skiff/base/env.hpp"

namespace skiff::grpc {

// Longer messages are refused, as gRPC's libraries do by default.
inline constexpr std::size_t kMaxMessage = 4 << 20;

// One call, answered by one message. `method` is "/csi.v1.Node/NodeGetInfo". Errors read as those
// of Go's library do ("rpc error: code = NotFound desc = no such volume"); their codes: unavailable
// (nobody there), timeout, not_acceptable (the other side has no such method), and what resembles
// the status most.
Task<Result<std::string>> call(Env env, std::string socket, std::string method, std::string request,
                               Duration timeout);

// Request headers of a call over TCP.
struct CallHeaders {
  std::string authority = "localhost";
  std::string user_agent = "grpc-skiff";
};
// Like call(), on a connected socket, which is closed afterwards. There is no timeout: the caller
// cancels the task.
Task<Result<std::string>> call_over_tcp(asio::ip::tcp::socket socket, CallHeaders headers,
                                        std::string method, std::string request);

// One call, answered by many messages.
class Stream {
 public:
  virtual ~Stream() = default;  // ends the call
  // The next message; empty at the proper end.
  virtual Task<Result<std::optional<std::string>>> next() = 0;
};
Task<Result<std::unique_ptr<Stream>>> open_stream(Env env, std::string socket, std::string method,
                                                  std::string request);

// Answers calls with one message each.
class Server {
 public:
  using Method = std::function<Task<Result<std::string>>(std::string request)>;
  // By their names, as call() has them.
  Server(Env env, std::map<std::string, Method> methods);
  ~Server();  // after stop()

  // In place of a socket that a former process left there.
  Result<void> listen(const std::string& path);
  Task<void> stop();

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace skiff::grpc
