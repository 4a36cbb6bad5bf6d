#include "server/connection.hpp"

#include <sys/socket.h>

#include <boost/system/system_error.hpp>

#include "server/http1.hpp"
#include "server/http2.hpp"
#include "server/remote_handler.hpp"
#include "skiff/base/contain.hpp"
#include "skiff/base/scope_exit.hpp"
#include "sockets.hpp"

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
    auto identifying = core.remote->identify(std::move(copy), this);
    identity = co_await std::move(identifying);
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
  return [weak = std::weak_ptr(self), executor = core.env.executor,
          owner = std::this_thread::get_id()] {
    const auto close = [weak] {
      if (const auto connection = weak.lock()) (*connection)->evict();
    };
    if (std::this_thread::get_id() == owner) return close();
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
    const bool opened = co_await open(&version);
    if (!opened) co_return;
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

Task<bool> Connection::open(Version* version) {
  auto connection_info = std::make_shared<ConnectionInfo>(addresses_of(stream.native()));
  if (const auto tls = core.tls.load()) {
    stream.set_tls(tls->server_session(core.env.clock->wall()));
    arm(core.options.limits.handshake);
    const Result<void> handshake = co_await stream.handshake();
    disarm();
    if (!handshake) {
      if (handshake.error().code == Code::bad_request) stream.send_plain(kPlainOnTls);
      log::debug("http", "TLS handshake failed",
                 {{"peer", connection_info->peer_address}, {"error", handshake.error()}});
      co_return false;
    }
    tls->describe(*stream.tls(), core.env.clock->wall(), *connection_info);
    if (connection_info->client_certificate) {
      memory.mark_authenticated();
      memory.set_tenant(connection_info->client_certificate->common_name);
    }
    *version = speaks_http2(*stream.tls()) ? Version::http2 : Version::http1;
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

bool handler_succeeded(const std::exception_ptr& error) {
  if (!error) return true;
  std::string what;
  try {
    std::rethrow_exception(error);
  } catch (const boost::system::system_error& e) {
    if (e.code() == asio::error::operation_aborted) return true;
    what = e.what();
  } catch (const std::exception& e) {
    what = e.what();
  }
  log::error("http", "a handler failed", {{"error", what}});
  return false;
}

}  // namespace skiff::http
