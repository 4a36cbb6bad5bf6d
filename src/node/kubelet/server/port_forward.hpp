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

#include "server/descriptor.hpp"
#include "server/stream_quota.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/http/channels.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

class PortForward {
 public:
  // `quota` outlives this.
  PortForward(Env env, runtime::Runtime& runtime, StreamQuota& quota, std::string sandbox_id,
              std::unique_ptr<http::Channels> link)
      : env_(env),
        runtime_(runtime),
        quota_(quota),
        sandbox_id_(std::move(sandbox_id)),
        link_(std::move(link)),
        large_read_(env.executor),
        tasks_(env.executor) {}

  // Runs until the client disconnects or the quota is revoked. `ports` is for plain WebSocket; if
  // empty, the client opens streams. The calling task must ignore cancellation.
  Task<void> run(std::vector<std::uint16_t> ports);

 private:
  struct Connection {
    Connection(Executor executor, Shares::Lease lease)
        : memory(std::move(lease)), from_client(std::move(executor), 1) {}
    Shares::Lease memory;
    std::optional<std::uint32_t> data;
    std::optional<std::uint32_t> errors;
    std::uint16_t port = 0;
    Channel<std::string> from_client;   // closed at the client's EOF
    std::optional<TimePoint> ended_at;  // of that EOF
  };
  using ConnectionPtr = std::shared_ptr<Connection>;

  Result<ConnectionPtr> new_connection();
  Task<void> serve(std::vector<std::uint16_t> ports);
  Task<void> open(const http::Channels::Event* event);
  void begin(const ConnectionPtr& connection);
  Task<void> forward(ConnectionPtr connection);
  Task<void> forward_output(Descriptor* from, ConnectionPtr connection);
  Task<void> refuse(std::uint32_t channel, std::string reason);

  Env env_;
  runtime::Runtime& runtime_;
  StreamQuota& quota_;
  std::string sandbox_id_;
  std::unique_ptr<http::Channels> link_;
  Mutex large_read_;  // the session is charged for one, so other connections make small reads
  bool fixed_ports_ = false;                          // the client cannot ask for more connections
  std::map<std::string, ConnectionPtr> incomplete_;   // by request ID; only one stream is open
  std::map<std::uint32_t, ConnectionPtr> connected_;  // by data channel
  TaskGroup tasks_;
};

// Parses the `port` parameters, such as "8080,9090". Fails with bad_request on an invalid port, or
// on more than 128.
Result<std::vector<std::uint16_t>> parse_ports(const http::Query& query);

}  // namespace skiff::kubelet
