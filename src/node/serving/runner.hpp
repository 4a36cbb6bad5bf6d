// The control loop of a serving process.
#pragma once

#include <map>

#include "messages.hpp"
#include "skiff/node/serving/service.hpp"

namespace skiff::serving {

class Runner {
 public:
  // `listener` is the control socket. `log` is passed to each node, and outlives this.
  Runner(Env env, const Program& program, UniqueFd listener, int log);
  // Serves one node after another. Returns when the service has drained.
  Task<Result<void>> run();

 private:
  struct Socket {
    UniqueFd descriptor;  // for the next node
    api::Value options;
  };

  Task<void> accept_nodes();
  Task<void> serve_node(UniqueFd connection);
  Task<Result<void>> greet(MessageSocket* node);
  Task<Result<void>> handle(Message message, MessageSocket* node);
  Result<void> listen(Message message);
  Task<void> watch(UniqueFd events, api::Value names);
  Task<void> send_heartbeats();
  Task<void> wait_for_leave();
  void leave();

  Env env_;
  asio::posix::stream_descriptor listener_;
  int log_;
  std::unique_ptr<Service> service_;
  TaskGroup tasks_;
  std::map<std::string, Socket> sockets_;
  std::string identity_;
  MessageSocket* node_ = nullptr;  // once it has been greeted
  bool adoptable_ = false;
  bool leaving_ = false;
  Signal leave_requested_;
  Result<void> outcome_;
};

}  // namespace skiff::serving
