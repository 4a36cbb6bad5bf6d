// The port forwards that the dashboard opens to Services and pods.
//
// Each listens on a random address in 127.0.0.0/8. A workload's pages thus share no origin, cookies
// or service workers with a dashboard, not even a later one, or with other workloads. Only this
// user and root can connect.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "skiff/features/kubectl/port_forward.hpp"

namespace skiff::dashboard {

class PortForwards {
 public:
  // `client` supplies the credentials and must outlive this.
  PortForwards(Env env, client::HttpClient* client);

  // Succeeds if the forward is already open.
  Task<Result<void>> open(kubectl::ForwardTarget target);
  // Also ends its connections.
  Task<void> close(kubectl::ForwardTarget target);
  // [{"namespace", "name", "service", "port", "address"}]
  api::Value list() const;
  // Closes all; before the destructor.
  Task<void> stop();

 private:
  struct Forward {
    explicit Forward(const Executor& executor) : acceptor(executor), tasks(executor) {}
    asio::ip::tcp::acceptor acceptor;
    std::string address;  // "127.8.15.3:41234"
    TaskGroup tasks;
  };
  Task<void> accept(Forward* forward, kubectl::ForwardTarget target);
  Task<void> serve(asio::ip::tcp::socket socket, kubectl::ForwardTarget target);

  Env env_;
  client::HttpClient* client_;
  std::map<kubectl::ForwardTarget, std::unique_ptr<Forward>> forwards_;
};

}  // namespace skiff::dashboard
