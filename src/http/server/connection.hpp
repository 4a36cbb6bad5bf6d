// One client connection: its socket, TLS information and current deadline. A Protocol implements
// the HTTP version on it.
#pragma once

#include <exception>
#include <memory>

#include "server/server_core.hpp"

namespace skiff::http {

// A version of HTTP on one connection.
class Protocol {
 public:
  virtual ~Protocol() = default;
  // Has requests answered, until the connection is of no more use and every handler has returned.
  virtual Task<void> serve() = 0;
  // The deadline that the protocol set has passed.
  virtual void expire() = 0;
  // The server is stopping: ends at once what has no natural end. The rest may be finished.
  virtual void stop() = 0;
  // Ends everything.
  virtual void cancel() = 0;
};

enum class Version : std::uint8_t { http1, http2 };

class Connection {
 public:
  Connection(ServerCore& server, int fd);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  // Starts to serve; when that is over the connection stands in core.ended. Under TLS the client
  // chooses the version (ALPN), else it is `plain`.
  void begin(Version plain = Version::http1);
  Task<void> join() { return tasks.join(); }

  void stop();
  void cancel();
  TimePoint deadline() const noexcept { return deadline_; }
  void expire();

  // --- For the protocol

  // There is one deadline: a new one replaces it.
  void arm(Duration limit);
  void arm_until(TimePoint when);
  void disarm() noexcept { deadline_ = TimePoint::max(); }
  // Says no more, and reads on for a moment: closing with unread data would reset the connection,
  // and the client might never see the last answer. Ends early when the stream is interrupted.
  Task<void> linger();

  ServerCore& core;
  TaskGroup tasks;
  Stream stream;
  std::shared_ptr<const ConnectionInfo> info;

 private:
  Task<void> run(Version plain);
  Task<bool> open(Version* version);

  TimePoint deadline_ = TimePoint::max();
  std::unique_ptr<Protocol> protocol_;  // null until the handshake is over
};

// What a handler ended with: false when it failed (which is logged), not when it was cancelled.
bool handled_well(const std::exception_ptr& error);

}  // namespace skiff::http
