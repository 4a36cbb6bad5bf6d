// One client connection: its socket, TLS information and current deadline. A Protocol implements
// the HTTP version on it.
#pragma once

#include <exception>
#include <memory>

#include "server/server_core.hpp"
#include "skiff/lib/http/tls_routing.hpp"

namespace skiff::http {

// A version of HTTP on one connection.
class Protocol {
 public:
  virtual ~Protocol() = default;
  // Serves requests until the connection ends and every handler has returned.
  virtual Task<void> serve() = 0;
  // The deadline that the protocol set has passed.
  virtual void expire() = 0;
  // Tells the client to use a new connection, if the protocol can do so between responses.
  virtual void drain() {}
  // Graceful shutdown: ends long-running exchanges and lets the others finish.
  virtual void stop() = 0;
  // Ends everything.
  virtual void cancel() = 0;
  // The socket is about to be closed for lack of memory. May write to it, but must not wait.
  virtual void notify_eviction() {}
};

class Connection {
 public:
  Connection(ServerCore& server, int fd);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  // Starts serving; when done, the connection is added to core.ended. The version is negotiated by
  // ALPN under TLS, and is `plaintext_version` otherwise.
  void begin(Version plaintext_version = Version::http1_1);
  Task<void> join() { return tasks.join(); }

  void drain();
  void stop();
  void cancel();
  TimePoint deadline() const noexcept { return deadline_; }
  void expire();

  // --- For the protocol

  // There is one deadline: a new one replaces it.
  void arm(Duration limit);
  void arm_until(TimePoint when);
  void disarm() noexcept { deadline_ = TimePoint::max(); }
  // Half-closes and drains input briefly: closing with unread data would reset the connection, and
  // the client might never see the last response. Ends early when the stream is interrupted.
  Task<void> linger();
  // Whether authenticate() would succeed without asking the handler.
  bool is_identified() const noexcept { return memory.is_authenticated() && memory.has_tenant(); }
  // Asks the handler who sent `header`, which is not used after the first suspension.
  Task<Authentication> authenticate(const Request* header);
  // Calls the handler.
  Task<void> handle(Request request, Exchange& exchange);

  ServerCore& core;
  // Lets a handler that another thread has posted find out whether the connection still exists.
  const std::shared_ptr<Connection*> self = std::make_shared<Connection*>(this);
  MemoryAccount memory;
  TaskGroup tasks;
  Stream stream;
  std::shared_ptr<const ConnectionInfo> info;
  Signal identified_or_evicted{core.env.executor};  // see RemoteHandler::identify()

 private:
  Task<void> run(Version plaintext_version);
  Task<bool> open(Version* version);
  // Returns true if HTTP follows.
  Task<bool> open_tls(std::shared_ptr<const TlsContext> tls, ConnectionInfo* connection_info);
  // Leaves the ClientHello in the socket. Returns nullopt if it does not arrive.
  Task<std::optional<std::string>> peek_server_name();
  Task<void> relay(TlsRouter* router, const ConnectionInfo* connection_info, TlsAction action);
  std::function<void()> eviction_callback();
  void evict();

  MemoryCharge stream_charge_{memory};
  TimePoint deadline_ = TimePoint::max();
  std::unique_ptr<Protocol> protocol_;  // null until the handshake is complete
};

// Logs a handler's exception and returns true, unless there is none or it is a cancellation.
bool log_if_failed(const std::exception_ptr& error);

}  // namespace skiff::http
