#include "localcluster/init_client.hpp"

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

namespace skiff::app {

Inside::Inside(Env env, HubProcess hub, std::function<void(const std::string& name)> ended)
    : env_(env),
      hub_(hub),
      ended_(std::move(ended)),
      control_(env.executor, hub.control),
      sockets_(env.executor, 1024) {}

// Process 1 of the inside takes everybody else with it; waiting for it waits for them.
Inside::~Inside() {
  ::kill(hub_.pid, SIGKILL);
  ::waitpid(hub_.pid, nullptr, 0);
  while (const auto fd = sockets_.try_pop()) ::close(*fd);
}

Task<Result<void>> Inside::start(TaskGroup& group) {
  co_await control_.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
  SKIFF_CO_TRY(HubMessage message, receive_hub_message(hub_.control));
  if (message.words.size() == 2 && message.words[0] == "failed") {
    co_return Error{Code::unavailable, message.words[1]};
  }
  if (message.descriptors.size() != doors_.size()) {
    co_return Error{Code::internal, "unexpected message from the namespace init process"};
  }
  doors_ = message.descriptors;
  group.spawn("the inside", listen());
  co_return Result<void>();
}

Task<void> Inside::listen() {
  for (;;) {
    co_await control_.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
    const auto message = receive_hub_message(hub_.control);
    if (!message) {
      sockets_.close();
      ended_("");
      co_return;
    }
    if (message->words.size() == 2 && message->words[0] == "ended") ended_(message->words[1]);
    for (const int fd : message->descriptors) {
      if (!sockets_.try_push(fd)) ::close(fd);
    }
  }
}

Task<Result<TcpSocket>> Inside::connect(std::string address, std::uint16_t port) {
  const HubMessage ask{{"socket"}, {}};
  SKIFF_CO_CHECK(send_hub_message(hub_.control, ask));
  const auto fd = co_await sockets_.pop();
  if (!fd) co_return Error{Code::unavailable, "the cluster has stopped"};
  TcpSocket socket(env_.executor, asio::ip::tcp::v4(), *fd);
  const asio::ip::tcp::endpoint to(asio::ip::make_address(address), port);
  boost::system::error_code ec;
  co_await socket.async_connect(to, asio::redirect_error(asio::use_awaitable, ec));
  if (ec) co_return errno_error(ec.value(), "failed to connect to " + address);
  co_return std::move(socket);
}

Result<void> Inside::start_machine(const std::vector<std::string>& words) {
  HubMessage message{{"machine"}, {}};
  message.words.insert(message.words.end(), words.begin(), words.end());
  return send_hub_message(hub_.control, message);
}

}  // namespace skiff::app
