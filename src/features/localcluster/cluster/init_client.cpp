#include "cluster/init_client.hpp"

#include <fmt/format.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

#include "network/cluster_network.hpp"

namespace skiff::localcluster {

InitClient::InitClient(Env env, InitProcess init,
                       std::function<void(const std::string& name)> on_exit)
    : env_(env), init_(init), on_exit_(std::move(on_exit)), control_(env.executor, init.control) {
  for (const SocketKind kind : SocketKind::all())
    sockets_.try_emplace(kind.name(), env.executor, 1024);
}

// Killing PID 1 kills its whole namespace, and waitpid() returns once all have exited.
InitClient::~InitClient() {
  ::kill(init_.pid, SIGKILL);
  ::waitpid(init_.pid, nullptr, 0);
  for (auto& [kind, waiting] : sockets_) {
    while (const auto fd = waiting.try_pop()) ::close(*fd);
  }
}

Task<Result<void>> InitClient::start(TaskGroup& group) {
  for (const ClusterNetwork& network : bridge_networks()) {
    co_await control_.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
    SKIFF_CO_TRY(const InitMessage message, receive_init_message(init_.control));
    if (message.fields.size() == 2 && message.fields[0] == "failed") {
      co_return Error{Code::unavailable, message.fields[1]};
    }
    const std::vector<int>& fds = message.descriptors;
    if (fds.size() != kEgressSocketCount) {
      co_return Error{Code::internal, "unexpected message from the namespace init process"};
    }
    egress_sockets_.push_back({network.v6, fds[0], fds[1], fds[2], fds[3], fds[4], fds[5], fds[6]});
  }
  group.spawn("the inside", read_messages());
  co_return Result<void>();
}

Task<void> InitClient::read_messages() {
  for (;;) {
    co_await control_.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
    const auto message = receive_init_message(init_.control);
    if (!message && message.error().code == Code::unavailable) continue;  // a spurious wakeup
    if (!message) {
      for (auto& [kind, waiting] : sockets_) waiting.close();
      on_exit_("");
      co_return;
    }
    if (message->fields.size() == 2 && message->fields[0] == "ended") on_exit_(message->fields[1]);
    if (message->fields.size() != 2 || message->fields[0] != "socket") continue;
    const int fd = message->descriptors.empty() ? -1 : message->descriptors.front();
    if (!sockets_.at(message->fields[1]).try_push(fd)) ::close(fd);
  }
}

Task<Result<UniqueFd>> InitClient::open_socket(SocketKind kind) {
  SKIFF_CO_CHECK(send_init_message(init_.control, {{"socket", kind.name()}, {}}));
  const auto fd = co_await sockets_.at(kind.name()).pop();
  if (!fd) co_return unavailable("the cluster has stopped");
  if (*fd < 0) co_return unavailable("failed to open a socket in the cluster");
  co_return UniqueFd(*fd);
}

Task<Result<TcpSocket>> InitClient::connect(std::string address, std::uint16_t port) {
  const asio::ip::tcp::endpoint to(asio::ip::make_address(address), port);
  SKIFF_CO_TRY(UniqueFd fd, co_await open_socket({Transport::tcp, to.address().is_v6()}));
  TcpSocket socket(env_.executor, to.protocol(), fd.release());
  boost::system::error_code ec;
  co_await socket.async_connect(to, error_into(ec));
  if (ec) co_return errno_error(ec.value(), "failed to connect to " + address);
  co_return std::move(socket);
}

Task<Result<asio::ip::udp::socket>> InitClient::connect_udp(std::string address,
                                                            std::uint16_t port) {
  const asio::ip::udp::endpoint to(asio::ip::make_address(address), port);
  SKIFF_CO_TRY(UniqueFd fd, co_await open_socket({Transport::udp, to.address().is_v6()}));
  asio::ip::udp::socket socket(env_.executor, to.protocol(), fd.release());
  boost::system::error_code ec;
  socket.connect(to, ec);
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
