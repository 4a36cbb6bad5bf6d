// The kubelet's side of port-forward.
//
// With SPDY, the client opens a data stream and an error stream per connection. With plain
// WebSocket, each requested port is one connection with two channels, each starting with the port
// number.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "skiff/http/channels.hpp"
#include "skiff/runtime/runtime.hpp"

namespace skiff::kubelet {

class PortForward {
 public:
  PortForward(Env env, runtime::Runtime& runtime, std::string sandbox_id,
              std::unique_ptr<http::Channels> link);

  // Runs until the client disconnects. `ports` is for plain WebSocket; if empty, the client opens
  // streams. The calling task must ignore cancellation; close the connection to stop it.
  Task<void> run(std::vector<std::uint16_t> ports);

 private:
  struct Connection {
    explicit Connection(Executor executor) : from_client(std::move(executor), 16) {}
    std::optional<std::uint32_t> data;
    std::optional<std::uint32_t> errors;
    std::uint16_t port = 0;
    Channel<std::string> from_client;  // closed at the client's EOF
  };
  using ConnectionPtr = std::shared_ptr<Connection>;

  Task<void> open(const http::Channels::Event* event);
  void begin(const ConnectionPtr& connection);
  Task<void> forward(ConnectionPtr connection);
  Task<void> check_admission(std::uint32_t channel, std::string reason);

  Env env_;
  runtime::Runtime& runtime_;
  std::string sandbox_id_;
  std::unique_ptr<http::Channels> link_;
  bool fixed_ = false;                                // the client cannot ask for more connections
  std::map<std::string, ConnectionPtr> half_;         // by request: one of two streams is there
  std::map<std::uint32_t, ConnectionPtr> connected_;  // by the channel of their bytes
  TaskGroup tasks_;
};

// "80", "8080,9090"; bad_request for what is no port.
Result<std::vector<std::uint16_t>> parse_ports(const http::Query& query);

}  // namespace skiff::kubelet
