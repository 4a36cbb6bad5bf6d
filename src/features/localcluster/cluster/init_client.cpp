#include "cluster/init_client.hpp"

#include <fmt/format.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

namespace skiff::localcluster {

InitClient::InitClient(Env env, InitProcess init,
                       std::function<void(const std::string& name)> on_exit)
    : env_(env),
      init_(init),
      on_exit_(std::move(on_exit)),
      control_(env.executor, init.control),
      tcp_sockets_(env.executor, 1024),
      udp_sockets_(env.executor, 1024) {}

// Killing PID 1 kills its whole namespace, and waitpid() returns once all have exited.
InitClient::~InitClient() {
  ::kill(init_.pid, SIGKILL);
  ::waitpid(init_.pid, nullptr, 0);
  while (const auto fd = tcp_sockets_.try_pop()) ::close(*fd);
  while (const auto fd = udp_sockets_.try_pop()) ::close(*fd);
}

Task<Result<void>> InitClient::start(TaskGroup& group) {
  co_await control_.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
  SKIFF_CO_TRY(InitMessage message, receive_init_message(init_.control));
  if (message.fields.size() == 2 && message.fields[0] == "failed") {
    co_return Error{Code::unavailable, message.fields[1]};
  }
  if (message.descriptors.size() != listeners_.size()) {
    co_return Error{Code::internal, "unexpected message from the namespace init process"};
  }
  listeners_ = message.descriptors;
  group.spawn("the inside", read_messages());
  co_return Result<void>();
}

Task<void> InitClient::read_messages() {
  for (;;) {
    co_await control_.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
    const auto message = receive_init_message(init_.control);
    if (!message && message.error().code == Code::unavailable) continue;  // a spurious wakeup
    if (!message) {
      tcp_sockets_.close();
      udp_sockets_.close();
      on_exit_("");
      co_return;
    }
    if (message->fields.size() == 2 && message->fields[0] == "ended") on_exit_(message->fields[1]);
    for (const int fd : message->descriptors) {
      Channel<int>& waiting = message->fields.back() == "udp" ? udp_sockets_ : tcp_sockets_;
      if (!waiting.try_push(fd)) ::close(fd);
    }
  }
}

Task<Result<int>> InitClient::request_socket(bool udp) {
  SKIFF_CO_CHECK(send_init_message(init_.control, {{"socket", udp ? "udp" : "tcp"}, {}}));
  const auto fd = co_await (udp ? udp_sockets_ : tcp_sockets_).pop();
  if (!fd) co_return unavailable("the cluster has stopped");
  co_return *fd;
}

Task<Result<TcpSocket>> InitClient::connect(std::string address, std::uint16_t port) {
  SKIFF_CO_TRY(const int fd, co_await request_socket(false));
  TcpSocket socket(env_.executor, asio::ip::tcp::v4(), fd);
  const asio::ip::tcp::endpoint to(asio::ip::make_address(address), port);
  boost::system::error_code ec;
  co_await socket.async_connect(to, error_into(ec));
  if (ec) co_return errno_error(ec.value(), "failed to connect to " + address);
  co_return std::move(socket);
}

Task<Result<asio::ip::udp::socket>> InitClient::connect_udp(std::string address,
                                                            std::uint16_t port) {
  SKIFF_CO_TRY(const int fd, co_await request_socket(true));
  asio::ip::udp::socket socket(env_.executor, asio::ip::udp::v4(), fd);
  boost::system::error_code ec;
  socket.connect({asio::ip::make_address(address), port}, ec);
  if (!ec) socket.non_blocking(true, ec);
  if (ec) co_return errno_error(ec.value(), "failed to connect to " + address);
  co_return std::move(socket);
}

Result<void> InitClient::stop_machine(const std::string& name) {
  return send_init_message(init_.control, {{"stop", name}, {}});
}

Result<void> InitClient::route_balancer(int balancer, int machine) {
  return send_init_message(init_.control,
                           {{"route", fmt::to_string(balancer), fmt::to_string(machine)}, {}});
}

Result<void> InitClient::shut_down_machines() {
  return send_init_message(init_.control, {{"shutdown"}, {}});
}

Result<void> InitClient::start_machine(std::vector<std::string> fields) {
  fields.insert(fields.begin(), "machine");
  return send_init_message(init_.control, {std::move(fields), {}});
}

}  // namespace skiff::localcluster
