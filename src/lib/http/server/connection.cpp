#include "server/connection.hpp"

#include <sys/socket.h>

#include <boost/system/system_error.hpp>

#include "server/http1.hpp"
#include "server/http2.hpp"
#include "server/remote_handler.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/strand.hpp"
#include "sockets.hpp"
#include "stream_bytes.hpp"

namespace skiff::http {
namespace {

constexpr std::string_view kPlainOnTls =
    "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
    "Client sent an HTTP request to an HTTPS server.\n";
constexpr std::size_t kLingerBytes = 32 * 1024 * 1024;
constexpr Duration kLinger = 2s;
constexpr std::size_t kConnectionOverheadBytes = 8 * 1024;  // objects and coroutine frames
constexpr std::size_t kConnectionBaseBytes = 64 * 1024;     // including an ordinary TLS handshake

}  // namespace

Connection::Connection(ServerCore& server, int fd)
    : core(server),
      memory(*server.options.budget, *server.env.clock, eviction_callback()),
      tasks(server.env.executor),
      stream(server.env.executor, fd, server.scratch) {
  if (core.open_connections != nullptr) core.open_connections->add(1);
  stream.before_wait([this] {
    stream_charge_.set(kConnectionOverheadBytes + stream.memory(), kConnectionBaseBytes);
  });
}

Connection::~Connection() {
  if (core.open_connections != nullptr) core.open_connections->add(-1);
}

void Connection::begin(Version plaintext_version) {
  tasks.spawn("http connection", run(plaintext_version));
}

ClientIdentity identify_client(Handler& handler, const Request& header, bool authenticated) {
  const Authentication result =
      authenticated ? Authentication::succeeded : handler.authenticate(header);
  return {result, result == Authentication::succeeded ? handler.tenant(header) : ""};
}

Task<Authentication> Connection::authenticate(const Request* header) {
  ClientIdentity identity;
  if (core.remote == nullptr) {
    identity = identify_client(core.handler, *header, memory.is_authenticated());
  } else {
    Request copy{header->method, header->method_name, header->target,
                 header->path,   header->query,       header->headers};
    MemoryCharge charge(memory);
    charge.set(request_memory(copy));
    identity = co_await core.remote->identify(std::move(copy), this);
  }
  if (identity.authentication == Authentication::succeeded) {
    memory.mark_authenticated();
    if (!memory.has_tenant()) memory.set_tenant(std::move(identity.tenant));
  }
  co_return identity.authentication;
}

Task<void> Connection::handle(Request request, Exchange& exchange) {
  if (core.requests != nullptr) core.requests->add();
  if (core.remote == nullptr) return core.handler.handle(std::move(request), exchange);
  return core.remote->handle(std::move(request), exchange, memory.is_authenticated());
}

// Budgets are shared between threads, so any of them may evict this connection.
std::function<void()> Connection::eviction_callback() {
  return [weak = std::weak_ptr(self), executor = core.env.executor] {
    const auto close = [weak] {
      if (const auto connection = weak.lock()) (*connection)->evict();
    };
    if (is_running_on(executor)) return close();
    asio::post(executor, close);
  };
}

// Tasks notice the closed socket in a later turn and end as if the client had disconnected.
void Connection::evict() {
  if (core.evictions != nullptr) core.evictions->add();
  if (protocol_) protocol_->notify_eviction();
  stream.close();
  identified_or_evicted.notify_all();
}

void Connection::arm(Duration limit) { arm_until(core.env.clock->now() + limit); }

void Connection::arm_until(TimePoint when) {
  deadline_ = when;
  if (deadline_ < core.next_deadline) {
    core.next_deadline = deadline_;
    core.earlier_deadline.notify_all();
  }
}

void Connection::expire() {
  disarm();
  if (protocol_) return protocol_->expire();
  stream.interrupt();
}

void Connection::drain() {
  if (protocol_) protocol_->drain();
}

void Connection::stop() {
  if (protocol_) return protocol_->stop();
  tasks.cancel();
}

void Connection::cancel() {
  if (protocol_) return protocol_->cancel();
  tasks.cancel();
}

Task<void> Connection::run(Version plaintext_version) {
  const ScopeExit close_connection([this] {
    disarm();
    stream.shutdown_write();
    stream.close();
    core.ended.push_back(this);
    core.connection_closed.notify_all();
  });
  Version version = plaintext_version;
  try {
    if (!co_await open(&version)) co_return;
    if (version == Version::http2) {
      protocol_ = std::make_unique<Http2>(*this);
    } else {
      protocol_ = std::make_unique<Http1>(*this);
    }
    co_await protocol_->serve();
  } catch (...) {
    contain_exception(core.env, "http", core.options.name);
  }
}

Task<std::optional<std::string>> Connection::peek_server_name() {
  constexpr int kMaxAttempts = 64;  // after a half-close, the socket stays readable
  const auto wake_at = [this](int bytes) {
    ::setsockopt(stream.native(), SOL_SOCKET, SO_RCVLOWAT, &bytes, sizeof bytes);
  };
  for (int attempt = 0; attempt < kMaxAttempts && deadline_ != TimePoint::max(); ++attempt) {
    const std::span<char> buffer = core.scratch.input;
    const ssize_t size = ::recv(stream.native(), buffer.data(), buffer.size(), MSG_PEEK);
    if (size == 0 || (size < 0 && errno != EAGAIN)) break;
    if (size > 0) {
      auto name = server_name_in_hello({buffer.data(), static_cast<std::size_t>(size)});
      wake_at(name ? 1 : static_cast<int>(size) + 1);
      if (name) co_return name;
    }
    co_await stream.readable();
  }
  co_return std::nullopt;
}

Task<void> Connection::relay(TlsRouter* router, const ConnectionInfo* connection_info,
                             TlsAction action) {
  disarm();
  MemoryCharge buffers(memory);
  const std::size_t bytes_in_flight = 2 * core.scratch.input.size();  // one read in each direction
  buffers.set(bytes_in_flight, bytes_in_flight);
  StreamBytes bytes(stream, core.scratch);
  const RawConnection raw{connection_info, action, &bytes, [this] { memory.mark_authenticated(); }};
  co_await router->relay(&raw);
}

Task<bool> Connection::open_tls(std::shared_ptr<const TlsContext> tls,
                                ConnectionInfo* connection_info) {
  arm(core.options.limits.handshake);
  TlsAction action = TlsAction::serve;
  auto* router = core.remote == nullptr ? dynamic_cast<TlsRouter*>(&core.handler) : nullptr;
  if (router != nullptr && router->routes_port(connection_info->local_port)) {
    std::optional<std::string> name = co_await peek_server_name();
    if (!name) co_return false;
    connection_info->server_name = std::move(*name);
    action = router->route(*connection_info);
  }
  if (action == TlsAction::pass_through) co_await relay(router, connection_info, action);
  if (action == TlsAction::pass_through || action == TlsAction::reject) co_return false;
  SslPtr session = tls->server_session(core.env.clock->wall());
  if (action == TlsAction::serve_with_certificate) request_any_certificate(*session);
  if (action == TlsAction::terminate) decline_alpn(*session);
  stream.set_tls(std::move(session));
  const Result<void> handshake = co_await stream.handshake();
  disarm();
  if (!handshake) {
    if (handshake.error().code == Code::bad_request) stream.send_plain(kPlainOnTls);
    log::debug("http", "TLS handshake failed",
               {{"peer", connection_info->peer_address}, {"error", handshake.error()}});
    co_return false;
  }
  tls->describe(*stream.tls(), core.env.clock->wall(), *connection_info);
  if (action == TlsAction::terminate) co_await relay(router, connection_info, action);
  if (action != TlsAction::serve_with_certificate) co_return action == TlsAction::serve;
  connection_info->unverified_chain_pem = client_chain_pem(*stream.tls());
  co_return router->admits(*connection_info);
}

Task<bool> Connection::open(Version* version) {
  if (info && info->in_process) {
    memory.mark_authenticated();
    memory.set_tenant("this process");
    co_return true;
  }
  auto connection_info = std::make_shared<ConnectionInfo>(addresses_of(stream.native()));
  if (const auto tls = core.tls.load()) {
    if (!co_await open_tls(tls, connection_info.get())) co_return false;
    if (connection_info->client_certificate) {
      memory.mark_authenticated();
      memory.set_tenant(connection_info->client_certificate->common_name);
    }
    *version = speaks_http2(*stream.tls()) ? Version::http2 : Version::http1_1;
  } else if (core.options.h2c) {
    arm(core.options.limits.idle);
    char first[4] = {};
    while (::recv(stream.native(), first, sizeof first, MSG_PEEK) < 0 && errno == EAGAIN) {
      co_await stream.readable();
      if (deadline_ == TimePoint::max()) co_return false;  // it has passed
    }
    disarm();
    if (std::string_view(first, sizeof first) == "PRI ") *version = Version::http2;
  }
  info = std::move(connection_info);
  co_return true;
}

Task<void> Connection::linger() {
  stream.shutdown_write();
  arm(kLinger);
  std::size_t dropped = 0;
  while (dropped < kLingerBytes) {
    const IoResult read = co_await stream.read_some(core.scratch.input);
    if (read.status != IoStatus::ok) break;
    dropped += read.bytes;
  }
  disarm();
}

bool log_if_failed(const std::exception_ptr& error) {
  if (!error) return false;
  std::string what;
  try {
    std::rethrow_exception(error);
  } catch (const boost::system::system_error& e) {
    if (e.code() == asio::error::operation_aborted) return false;
    what = e.what();
  } catch (const std::exception& e) {
    what = e.what();
  }
  log::error("http", "a handler failed", {{"error", what}});
  return true;
}

}  // namespace skiff::http
