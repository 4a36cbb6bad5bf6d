// Calls a Handler on the event loop for the connections of one connection thread.
//
// A request has a coroutine on each thread. They share no mutable data and exchange messages. The
// one on the connection thread returns only after the handler has, so memory accounting and
// shutdown work as they do without threads.
#pragma once

#include <deque>

#include "server/mailbox.hpp"
#include "server/server_core.hpp"

namespace skiff::http {

class RemoteHandler {
 public:
  // `loop` is the handler's, and `thread` the executor of the connection thread.
  RemoteHandler(Env loop, Executor thread, Handler& handler);

  // --- On the connection thread

  // Returns the result of identify_client(), or Authentication::failed if `connection` is evicted
  // first. One call at a time for each connection.
  Task<ClientIdentity> identify(Request header, Connection* connection);
  // `authenticated` is the state of the connection.
  Task<void> handle(Request request, Exchange& exchange, bool authenticated);

  // --- On the event loop

  void run_on_thread(std::function<void()> function) { to_thread_.send(std::move(function)); }
  // Call once the connection thread has ended, before destruction.
  Task<void> join();

 private:
  struct Call;
  class ConnectionSide;
  class RemoteExchange;
  class RemoteStream;

  Task<void> wait_for_handler(std::shared_ptr<Call> call, Exchange* exchange);
  void spawn_handler(const std::shared_ptr<Call>& call) noexcept;
  Task<void> run_handler(std::shared_ptr<Call> call);
  void finish(const std::shared_ptr<Call>& call, std::optional<Response> response, bool aborted);

  const Env loop_;
  const Executor thread_;
  Handler& handler_;
  Mailbox to_loop_;
  Mailbox to_thread_;
  // Each handler has a group of its own, so that it can be cancelled alone. A task cannot destroy
  // its group, so groups are reused, oldest first.
  std::deque<std::unique_ptr<TaskGroup>> used_groups_;
};

}  // namespace skiff::http
