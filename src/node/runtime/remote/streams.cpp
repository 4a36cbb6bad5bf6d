#include "remote/streams.hpp"

#include <fmt/format.h>
#include <sys/socket.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/write.hpp>

#include "skiff/api/codec.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/spdy_client.hpp"

namespace skiff::runtime::remote {
namespace {

using Event = http::Channels::Event;
using Socket = asio::posix::stream_descriptor;

constexpr Duration kStreamTimeout = 30s;
constexpr std::size_t kMaxStatusBytes = 64U << 10U;

// A connection to the streaming server. Each of its streams, apart from the error stream, is
// relayed to a socket pair.
struct Session {
  explicit Session(Executor executor) : ended_signal(executor), tasks(executor) {}

  Task<Result<void>> connect(Env env, std::string url, const char* protocol);
  Task<Result<std::uint32_t>> open(const char* type);
  // Returns the caller's end.
  Task<Result<UniqueFd>> open_socket(const char* type);
  Task<Result<void>> await_accepted();
  Task<void> receive();
  Task<void> send(std::uint32_t channel);

  std::unique_ptr<http::ByteStream> bytes;
  std::unique_ptr<http::SpdyClient> link;
  http::Headers headers;  // of every stream
  std::size_t unaccepted = 0;
  std::deque<Event> early;  // what arrived before all streams were accepted
  std::map<std::uint32_t, Socket> sockets;
  std::vector<std::uint32_t> inputs;  // the channels that carry data to the server
  std::uint32_t error_channel = 0;
  std::string status;  // from the error stream
  bool ended = false;
  Signal ended_signal;
  TaskGroup tasks;
};
using SessionPtr = std::shared_ptr<Session>;

Task<Result<void>> Session::connect(Env env, std::string url, const char* protocol) {
  http::Client client(env);
  http::ClientRequest request;
  request.method = http::Method::post;
  request.url = std::move(url);
  request.headers.add("Connection", "Upgrade");
  request.headers.add("Upgrade", "SPDY/3.1");
  request.headers.add("X-Stream-Protocol-Version", protocol);
  SKIFF_CO_TRY(const auto response, co_await client.stream(std::move(request)));
  if (response->status() != 101) {
    co_return unavailable(fmt::format(
        "the container runtime's streaming server answered with status {}", response->status()));
  }
  bytes = response->upgraded();
  link = http::spdy_client(env, bytes.get());
  SKIFF_CO_TRY(error_channel, co_await open("error"));
  co_return Result<void>();
}

Task<Result<std::uint32_t>> Session::open(const char* type) {
  http::Headers all = headers;
  all.add("streamtype", type);
  ++unaccepted;
  return link->open(std::move(all));
}

Task<Result<UniqueFd>> Session::open_socket(const char* type) {
  SKIFF_CO_TRY(const std::uint32_t channel, co_await open(type));
  int pair[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) != 0)
    co_return errno_error(errno, "failed to create a socket pair");
  UniqueFd caller_end(pair[1]);
  sockets.emplace(channel, Socket(tasks.executor(), pair[0]));
  if (!std::string_view(type).starts_with("std") || std::string_view(type) == "stdin")
    inputs.push_back(channel);
  co_return caller_end;
}

Task<Result<void>> Session::await_accepted() {
  while (unaccepted > 0) {
    SKIFF_CO_TRY(Event event, co_await link->next());
    if (event.type == Event::Type::opened) {
      --unaccepted;
    } else {
      early.push_back(std::move(event));
    }
  }
  co_return Result<void>();
}

// Returns when the server has closed the error stream, which it does last, or the connection.
Task<void> Session::receive() {
  for (;;) {
    Result<Event> event = Event();
    if (early.empty()) {
      event = co_await link->next();
    } else {
      event = std::move(early.front());
      early.pop_front();
    }
    if (!event || (event->channel == error_channel && event->type == Event::Type::ended)) co_return;
    if (event->channel == error_channel && status.size() < kMaxStatusBytes) status += event->bytes;
    const auto socket = sockets.find(event->channel);
    if (socket == sockets.end()) continue;
    if (event->type == Event::Type::ended) ::shutdown(socket->second.native_handle(), SHUT_WR);
    if (event->bytes.empty()) continue;
    boost::system::error_code ec;
    co_await asio::async_write(socket->second, asio::buffer(event->bytes), error_into(ec));
    if (ec) co_return;  // the client is gone
  }
}

Task<void> Session::send(std::uint32_t channel) {
  for (;;) {
    std::string piece(16U << 10U, '\0');
    boost::system::error_code ec;
    const std::size_t size =
        co_await sockets.at(channel).async_read_some(asio::buffer(piece), error_into(ec));
    if (ec) break;
    piece.resize(size);
    if (!co_await link->write(channel, std::move(piece))) co_return;
  }
  (void)co_await link->finish(channel);  // the reader notices a broken link
}

Task<void> relay(SessionPtr session) {
  for (const std::uint32_t channel : session->inputs)
    session->tasks.spawn("CRI stream input", session->send(channel));
  try {
    co_await session->receive();
  } catch (const boost::system::system_error&) {  // cancelled; the tasks must still be joined
  }
  co_await asio::this_coro::throw_if_cancelled(false);
  session->bytes->close();
  co_await session->tasks.cancel_and_join();
  session->sockets.clear();
  session->ended = true;
  session->ended_signal.notify_all();
}

class CommandStream final : public Stream {
 public:
  explicit CommandStream(SessionPtr session) : session_(std::move(session)) {}
  ~CommandStream() override { kill(); }

  int take_stdin() override { return in.release(); }
  int take_stdout() override { return out.release(); }
  int take_stderr() override { return err.release(); }

  Result<void> resize(TerminalSize size) override {
    if (!resize_socket) return invalid("the stream has no terminal");
    const std::string text = fmt::format(R"({{"Width":{},"Height":{}}})", size.width, size.height);
    if (::send(resize_socket.get(), text.data(), text.size(), MSG_NOSIGNAL) < 0)
      return errno_error(errno, "failed to resize the terminal");
    return {};
  }

  Task<Result<int>> wait() override {
    while (!session_->ended) co_await session_->ended_signal.wait();
    const Result<api::Value> document = api::parse_json(session_->status);
    if (!document) co_return unavailable("the connection to the container runtime was lost");
    const api::metav1::Status status(*document);
    if (status.status() == "Success") co_return 0;
    for (const auto cause : status.details().causes()) {
      const auto code = parse_integer<int>(cause.message());
      if (code && cause.reason() == "ExitCode") co_return *code;
    }
    co_return unavailable(status.message());
  }

  // The CRI has no call for this; the runtime decides what a disconnect does to the process.
  void kill() override {
    if (session_->bytes) session_->bytes->close();
  }

  UniqueFd in, out, err, resize_socket;

 private:
  SessionPtr session_;
};

Task<void> relay_port(SessionPtr session) {
  co_await relay(session);
  if (!session->status.empty())
    log::warn("runtime", "failed to forward a port", {{"error", session->status}});
}

}  // namespace

Task<Result<std::unique_ptr<Stream>>> open_command_stream(Env env, TaskGroup* tasks,
                                                          std::string url, ExecRequest request) {
  const auto session = std::make_shared<Session>(env.executor);
  auto stream = std::make_unique<CommandStream>(session);
  SKIFF_CO_CHECK(co_await session->connect(env, url, "v4.channel.k8s.io"));
  if (request.stdin_open) {
    SKIFF_CO_TRY(stream->in, co_await session->open_socket("stdin"));
  }
  SKIFF_CO_TRY(stream->out, co_await session->open_socket("stdout"));
  UniqueFd& last = request.tty ? stream->resize_socket : stream->err;
  const char* type = request.tty ? "resize" : "stderr";
  SKIFF_CO_TRY(last, co_await session->open_socket(type));
  SKIFF_CO_CHECK(
      co_await with_timeout(*env.clock, kStreamTimeout, "streams", session->await_accepted()));
  tasks->spawn("CRI stream", relay(session));
  co_return std::unique_ptr<Stream>(std::move(stream));
}

Task<Result<int>> open_port_stream(Env env, TaskGroup* tasks, std::string url, std::uint16_t port) {
  const auto session = std::make_shared<Session>(env.executor);
  session->headers.add("port", fmt::to_string(port));
  session->headers.add("requestid", "0");
  SKIFF_CO_CHECK(co_await session->connect(env, url, "portforward.k8s.io"));
  SKIFF_CO_TRY(UniqueFd socket, co_await session->open_socket("data"));
  SKIFF_CO_CHECK(
      co_await with_timeout(*env.clock, kStreamTimeout, "streams", session->await_accepted()));
  tasks->spawn("CRI port forward", relay_port(session));
  co_return socket.release();
}

}  // namespace skiff::runtime::remote
