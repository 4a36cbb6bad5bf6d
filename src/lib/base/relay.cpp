// A bidirectional TCP relay. The data passes through a pipe, so the kernel does not copy it.
#include "skiff/lib/base/relay.hpp"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <mutex>

#include "skiff/lib/base/send_buffer.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff {
namespace {

// A step takes this much from the sender. The minimum is what a stalled connection may hold.
constexpr std::size_t kMinRelayBytes = 16 * 1024, kMaxRelayBytes = 1024 * 1024;

// Its peer gets a reset unless the stream to it is complete, so that a part does not pass for all.
struct RelayedSocket {
  TcpSocket socket;
  bool complete = false;

  explicit RelayedSocket(TcpSocket connected) : socket(std::move(connected)) {}
  ~RelayedSocket() { close(); }

  void close() {
    boost::system::error_code ignored;
    if (!complete) socket.set_option(asio::socket_base::linger(true, 0), ignored);
    socket.close(ignored);
  }
};

struct SocketPair {
  RelayedSocket one;
  RelayedSocket other;
  Shares::Lease lease;

  SocketPair(TcpSocket first, TcpSocket second, Shares::Lease held)
      : one(std::move(first)), other(std::move(second)), lease(std::move(held)) {}

  void close() {
    one.close();
    other.close();
  }
};

struct RelayPipe {
  UniqueFd reader, writer;  // empty if no descriptor was free

  static RelayPipe open() {
    std::array<int, 2> ends{};
    if (::pipe2(ends.data(), O_CLOEXEC | O_NONBLOCK) != 0) return {};
    ::fcntl(ends[1], F_SETPIPE_SZ, static_cast<int>(kMaxRelayBytes));  // or else steps are shorter
    return {UniqueFd(ends[0]), UniqueFd(ends[1])};
  }
};

struct RelayStep {
  enum class Stream : std::uint8_t { open, ended, broken };
  Stream stream = Stream::open;
  std::size_t bytes = 0;  // taken from the sender
  std::string unsent;     // the end of those
};

// For when splice() takes nothing. It reports the end of the stream also at an urgent byte, which
// only recv() gets past.
RelayStep receive_step(int from) {
  std::string data(kMinRelayBytes, '\0');
  const ssize_t size = ::recv(from, data.data(), data.size(), 0);
  if (size == 0) return {RelayStep::Stream::ended};
  if (size < 0) return {errno == EAGAIN ? RelayStep::Stream::open : RelayStep::Stream::broken};
  data.resize(static_cast<std::size_t>(size));
  return {RelayStep::Stream::open, data.size(), std::move(data)};
}

RelayStep splice_step(int from, int to, std::size_t limit) {
  // All connections of a thread use one pipe, so it is put back only when it is empty.
  thread_local RelayPipe shared;
  if (!shared.reader) shared = RelayPipe::open();
  if (!shared.reader) return receive_step(from);
  const ssize_t taken =
      ::splice(from, nullptr, shared.writer.get(), nullptr, limit, SPLICE_F_NONBLOCK);
  if (taken < 0 && errno != EAGAIN) return {RelayStep::Stream::broken};
  if (taken <= 0) return receive_step(from);
  RelayPipe pipe = std::move(shared);
  RelayStep step{.bytes = static_cast<std::size_t>(taken)};
  ssize_t sent = ::splice(pipe.reader.get(), nullptr, to, nullptr, step.bytes, SPLICE_F_NONBLOCK);
  if (sent < 0 && errno != EAGAIN) step.stream = RelayStep::Stream::broken;
  if (const ssize_t rest = taken - std::max<ssize_t>(sent, 0); rest > 0) {
    step.unsent.resize(static_cast<std::size_t>(rest));
    if (::read(pipe.reader.get(), step.unsent.data(), step.unsent.size()) != rest)
      return {RelayStep::Stream::broken};
  }
  shared = std::move(pipe);
  return step;
}

Task<void> copy_until_eof(std::shared_ptr<SocketPair> pair, TcpSocket* from, RelayedSocket* to) {
  boost::system::error_code ec;
  for (std::size_t last_bytes = 0; !ec;) {
    co_await from->async_wait(TcpSocket::wait_read, error_into(ec));
    if (ec) break;
    const int target = to->socket.native_handle();
    const std::size_t room = last_bytes < kMinRelayBytes ? 0 : send_buffer_room(target);
    const RelayStep step = splice_step(from->native_handle(), target,
                                       std::clamp(room, kMinRelayBytes, kMaxRelayBytes));
    if (step.stream == RelayStep::Stream::broken) break;
    if (step.stream == RelayStep::Stream::ended) {
      to->complete = true;
      to->socket.shutdown(TcpSocket::shutdown_send, ec);
      co_return;
    }
    last_bytes = step.bytes;
    pair->lease.touch();
    // The kernel reports a reset once, and then the end of the stream. With async_write(), the
    // other direction could pass that end on before this one has seen the error.
    for (std::string_view rest = step.unsent; !rest.empty() && !ec;) {
      co_await to->socket.async_wait(TcpSocket::wait_write, error_into(ec));
      if (!ec) rest.remove_prefix(to->socket.write_some(asio::buffer(rest), ec));
      if (ec == asio::error::would_block) ec.clear();
    }
  }
  pair->close();  // broken: the other direction ends too
}

}  // namespace

void relay(TaskGroup& group, TcpSocket one, TcpSocket other, Shares::Lease lease) {
  static std::once_flag once;
  std::call_once(once, [] { std::signal(SIGPIPE, SIG_IGN); });  // splice() has no MSG_NOSIGNAL
  for (TcpSocket* socket : {&one, &other}) {
    boost::system::error_code ec;
    socket->set_option(asio::ip::tcp::no_delay(true), ec);
    socket->non_blocking(true, ec);
    if (ec) return;
  }
  auto pair = std::make_shared<SocketPair>(std::move(one), std::move(other), std::move(lease));
  pair->lease.on_revoked([sockets = pair.get()] { sockets->close(); });
  group.spawn("relay", copy_until_eof(pair, &pair->one.socket, &pair->other));
  group.spawn("relay", copy_until_eof(pair, &pair->other.socket, &pair->one));
}

}  // namespace skiff
