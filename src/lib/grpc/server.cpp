// The gRPC server.
#include <sys/stat.h>
#include <unistd.h>

#include <deque>

#include "skiff/lib/grpc/grpc.hpp"
#include "socket_path.hpp"
#include "transport.hpp"

namespace skiff::grpc {
namespace {

constexpr std::size_t kMaxQueuedCalls = 100;  // calls of one connection

// Returns the closest gRPC status code.
const char* status_of(Code code) {
  switch (code) {
    case Code::bad_request:
    case Code::invalid:
      return "3";
    case Code::not_found:
      return "5";
    case Code::already_exists:
      return "6";
    case Code::forbidden:
      return "7";
    case Code::conflict:
      return "9";
    case Code::not_acceptable:
      return "12";
    case Code::unavailable:
      return "14";
    default:
      return "13";
  }
}

std::string encode_percent(std::string_view text) {
  constexpr const char* kDigits = "0123456789ABCDEF";
  std::string out;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte >= 32 && byte < 127 && byte != '%') {
      out += c;
    } else {
      out += {'%', kDigits[byte >> 4U], kDigits[byte & 15U]};
    }
  }
  return out;
}

// Serves the calls of one connection sequentially.
class ServerConnection final : private StreamEvents {
 public:
  ServerConnection(Transport::Socket socket, const std::map<std::string, Server::Method>& methods)
      : methods_(methods), transport_(std::move(socket), Transport::Side::server, *this) {}

  Task<void> run() {
    for (;;) {
      while (!ready_.empty()) {
        const std::int32_t stream = ready_.front();
        ready_.pop_front();
        const Result<void> responded = co_await handle_stream(stream);
        if (!responded) co_return;
      }
      const Result<void> sent = co_await transport_.flush();
      if (!sent) co_return;
      const Result<bool> more = co_await transport_.receive();
      if (!more || !*more) co_return;
    }
  }

 private:
  struct Call {
    std::string method;
    std::string input;
    std::string output;
  };

  Task<Result<std::string>> perform(Call* call) {
    const auto method = methods_.find(call->method);
    if (method == methods_.end()) {
      co_return Error{Code::not_acceptable, "unknown method " + call->method};
    }
    SKIFF_CO_TRY(auto request, take_message(call->input, kMaxMessage));
    if (!request) co_return Error{Code::bad_request, "the request message is missing"};
    co_return co_await method->second(std::move(*request));
  }

  Task<Result<void>> handle_stream(std::int32_t stream) {
    const auto found = calls_.find(stream);
    if (found == calls_.end()) co_return Result<void>();
    Call& call = found->second;
    const Result<std::string> result = co_await perform(&call);
    const std::string reason = result ? "" : encode_percent(result.error().message);
    std::vector<Header> headers = {{":status", "200"}, {"content-type", "application/grpc"}};
    if (result) {
      call.output = frame_message(*result);
      co_return transport_.respond(stream, headers, &call.output, {{"grpc-status", "0"}});
    }
    headers.push_back({"grpc-status", status_of(result.error().code)});
    headers.push_back({"grpc-message", reason});
    co_return transport_.respond(stream, headers, nullptr, {});
  }

  void on_header(std::int32_t stream, std::string_view name, std::string_view value) override {
    if (name == ":path") calls_[stream].method = value;
  }
  bool on_data(std::int32_t stream, std::string_view bytes) override {
    std::string& input = calls_[stream].input;
    input += bytes;
    return input.size() <= kMaxMessage + 64;
  }
  void on_end(std::int32_t stream) override {
    if (ready_.size() < kMaxQueuedCalls) ready_.push_back(stream);
  }
  void on_close(std::int32_t stream, std::uint32_t /*error*/) override { calls_.erase(stream); }

  const std::map<std::string, Server::Method>& methods_;
  std::map<std::int32_t, Call> calls_;
  std::deque<std::int32_t> ready_;
  Transport transport_;
};

}  // namespace

struct Server::Impl {
  using Acceptor = asio::local::stream_protocol::acceptor;
  Impl(Env e, std::map<std::string, Method> m)
      : env(e), methods(std::move(m)), acceptor(env.executor), tasks(env.executor) {}

  Task<void> serve_connection(Transport::Socket socket) {
    ServerConnection connection(std::move(socket), methods);
    co_await connection.run();
  }
  Task<void> accept_all() {
    for (;;) {
      boost::system::error_code ec;
      asio::local::stream_protocol::socket socket(env.executor);
      co_await acceptor.async_accept(socket, asio::redirect_error(asio::use_awaitable, ec));
      if (ec) {
        co_await env.clock->sleep_for(100ms);
        continue;
      }
      auto connection = serve_connection(std::move(socket));
      tasks.spawn("grpc connection", std::move(connection));
    }
  }

  Env env;
  std::map<std::string, Method> methods;
  Acceptor acceptor;
  std::string path;
  TaskGroup tasks;
};

Server::Server(Env env, std::map<std::string, Method> methods)
    : impl_(std::make_unique<Impl>(env, std::move(methods))) {}
Server::~Server() = default;

Result<void> Server::listen(const std::string& path) {
  ::unlink(path.c_str());
  boost::system::error_code ec;
  SKIFF_TRY(const SocketAddress address, socket_address(path));
  const auto& endpoint = address.endpoint;
  impl_->acceptor.open(endpoint.protocol(), ec);
  if (!ec) impl_->acceptor.bind(endpoint, ec);
  if (!ec) impl_->acceptor.listen(asio::socket_base::max_listen_connections, ec);
  if (ec) return errno_error(ec.value(), "listen on " + path);
  ::chmod(path.c_str(), 0600);
  impl_->path = path;
  impl_->tasks.spawn("grpc accept", impl_->accept_all());
  return {};
}

Task<void> Server::stop() {
  Impl& impl = *impl_;
  impl.tasks.cancel();
  co_await impl.tasks.join();
  if (!impl.path.empty()) ::unlink(impl.path.c_str());
}

}  // namespace skiff::grpc
