#include "cri/shim_client.hpp"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::runtime {
namespace {

using protocol::Message;
using protocol::Tag;
using protocol::Type;

constexpr std::size_t max_queued = 16U << 20U;

}  // namespace

ShimClient::ShimClient(Executor executor)
    : executor_(executor), socket_(executor), writer_(executor) {}

Result<void> ShimClient::connect(const std::string& directory) {
  // Connect through a descriptor, because the directory's path may not fit into sun_path.
  UniqueFd dir(::open(directory.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!dir) return errno_error(errno, "failed to open " + directory);
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  std::string path = fmt::format("/proc/self/fd/{}/shim.sock", dir.get());
  std::memcpy(address.sun_path, path.data(), path.size());
  UniqueFd fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!fd || ::connect(fd.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) < 0) {
    int error = errno;
    Error e = errno_error(error, "failed to connect to " + directory + "/shim.sock");
    if (error == ECONNREFUSED) e.code = Code::unavailable;
    return e;
  }
  boost::system::error_code ec;
  socket_.assign(asio::local::stream_protocol(), fd.get(), ec);
  if (ec) return Error{Code::internal, "failed to use the shim's socket: " + ec.message()};
  (void)fd.release();
  connected_ = true;
  return {};
}

void ShimClient::post(std::string frame, std::vector<UniqueFd> descriptors) {
  if (!connected_) return;
  connection_.queue(std::move(frame), std::move(descriptors));
  if (connection_.queued() > max_queued) return close();  // a shim that stops reading is dead
  if (writer_.size() == 0 && !flush() && connected_) {
    writer_.spawn("shim writer", write_pending(shared_from_this()));
  }
}

Task<void> ShimClient::write_pending(std::shared_ptr<ShimClient> self) {
  while (self->connected_ && !self->flush() && self->connected_) {
    boost::system::error_code ec;
    co_await self->socket_.async_wait(asio::socket_base::wait_write, error_into(ec));
  }
}

bool ShimClient::flush() {
  if (!connection_.flush(socket_.native_handle())) close();
  return connection_.queued() == 0;
}

Task<Result<ShimClient::ResponsePtr>> ShimClient::call(std::uint64_t request, std::string frame,
                                                       std::vector<UniqueFd> descriptors) {
  auto self = shared_from_this();
  auto pending = std::make_shared<Pending>(executor_);
  if (!connected_) co_return Error{Code::unavailable, "the pod's shim has exited"};
  // The shim would close the connection, which stops the whole pod.
  if (frame.size() > protocol::max_frame) {
    co_return Error{Code::too_large,
                    fmt::format("the command, environment and mounts together exceed {} MiB",
                                protocol::max_frame >> 20U)};
  }
  const ScopeExit forget([&] { pending_.erase(request); });
  pending_[request] = pending;
  post(std::move(frame), std::move(descriptors));
  while (!pending->response && !pending->lost) co_await pending->done.wait();
  if (!pending->response) co_return Error{Code::unavailable, "the pod's shim has exited"};
  if (pending->response->message.type == Type::failed) {
    co_return Error{Code::internal, std::string(pending->response->message.text(Tag::message))};
  }
  pending->response->entries = std::move(pending->entries);
  co_return pending->response;
}

std::shared_ptr<ShimClient::ExecExit> ShimClient::expect_exec(const std::string& id) {
  return execs_[id] = std::make_shared<ExecExit>(executor_);
}

Task<void> ShimClient::run(std::shared_ptr<ShimClient> self,
                           std::function<void(const Message&)> on_exit,
                           std::function<void()> on_lost) {
  const auto dispatch = [&](std::string_view bytes, const Message& m, std::vector<UniqueFd> fds) {
    self->dispatch(bytes, m, std::move(fds), on_exit);
  };
  const auto receive = [&] {
    char buffer[16384];
    return self->connection_.receive(self->socket_.native_handle(), buffer, dispatch);
  };
  std::exception_ptr failure;
  while (self->connected_ && !failure) {
    boost::system::error_code ec;
    co_await self->socket_.async_wait(asio::socket_base::wait_read, error_into(ec));
    if (ec || !self->connected_) break;
    try {
      if (!receive()) break;
    } catch (...) {
      failure = std::current_exception();
    }
  }
  self->close();
  co_await self->writer_.join();
  if (failure)
    std::rethrow_exception(failure);  // the shim is alive, so its pod must not be stopped
  on_lost();
}

void ShimClient::dispatch(std::string_view bytes, const Message& m,
                          std::vector<UniqueFd> descriptors,
                          const std::function<void(const Message&)>& on_exit) {
  if (m.type == Type::exited) {
    if (!m.has(Tag::exec)) return on_exit(m);
    auto it = execs_.find(std::string(m.text(Tag::exec)));
    if (it == execs_.end()) return;
    it->second->ended = true;
    it->second->exit_code = static_cast<int>(m.number(Tag::exit_code));
    it->second->changed.notify_all();
    execs_.erase(it);
    return;
  }
  auto it = pending_.find(m.request);
  if (it == pending_.end()) return;
  auto response = std::make_shared<Response>();
  response->bytes = bytes;
  std::size_t used = 0;
  protocol::parse(response->bytes, response->message, used);
  response->descriptors = std::move(descriptors);
  if (m.type == Type::entry) {
    it->second->entries.push_back(std::move(response));
    return;
  }
  it->second->response = std::move(response);
  it->second->done.notify_all();
}

void ShimClient::close() {
  if (!connected_) return;
  connected_ = false;
  boost::system::error_code ignored;
  socket_.close(ignored);
  for (auto& [request, pending] : pending_) {
    pending->lost = true;
    pending->done.notify_all();
  }
  for (auto& [id, exit_status] : execs_) {
    exit_status->lost = true;
    exit_status->changed.notify_all();
  }
  execs_.clear();
  connection_.discard_output();
}

}  // namespace skiff::runtime
