// The HTTP server: listening, accepting and graceful shutdown.
#include "skiff/http/server.hpp"

#include <malloc.h>
#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/redirect_error.hpp>
#include <boost/asio/this_coro.hpp>
#include <cerrno>

#include "server/connection.hpp"
#include "skiff/base/contain.hpp"
#include "sockets.hpp"
#include "write.hpp"

namespace skiff::http {
namespace {

constexpr Duration kSweepInterval = 100ms;  // deadlines are kept to within this
constexpr Duration kAcceptDelay = 100ms;
// Between batches of accepts while the budget is nearly full, so that clients have time to
// authenticate before newer connections displace them.
constexpr Duration kAcceptThrottle = 20ms;
// Less than half of the default Limits::connections, so that idle anonymous connections cannot
// keep the server from accepting others.
constexpr std::size_t kMaxAnonymous = 9000;
constexpr int kAcceptsPerIteration = 64;      // then others have theirs
constexpr std::size_t kTrimThreshold = 1000;  // closed connections that justify trimming the heap

}  // namespace

const std::string& ServerCore::date_line() {
  const WallTime now = env.clock->wall();
  const std::int64_t second = now.time_since_epoch().count() / 1'000'000;
  if (second != date_second_) {
    date_second_ = second;
    date_line_ = "Date: " + http_date(now) + "\r\n";
  }
  return date_line_;
}

Response ServerCore::rejection(const Rejection& rejection) const {
  Response response = options.format_rejection
                          ? options.format_rejection(rejection)
                          : Response::text(rejection.status, rejection.message + "\n");
  if (rejection.status == 429) response.headers.set("Retry-After", "1");
  return response;
}

struct Server::Impl : ServerCore {
  using ServerCore::ServerCore;

  std::unique_ptr<asio::posix::stream_descriptor> acceptor;
  std::uint16_t port = 0;
  int accepted = 0;       // since the last check for kAcceptThrottle
  std::size_t crowd = 0;  // the most connections since memory was last given back

  Task<void> accept_all();
  // Takes what waits in the backlog; false when the process is out of descriptors.
  bool accept_some();
  Task<void> reap();
  void trim_heap();
  Task<void> sweep();
  Task<Result<void>> wait_for_earlier();
  Task<Result<void>> wait_until_empty();
  void register_metrics();
};

bool Server::Impl::accept_some() {
  for (int i = 0; i < kAcceptsPerIteration && connections.size() < options.limits.connections;
       ++i) {
    const int fd = accept_one(acceptor->native_handle());
    if (fd >= 0) {
      auto connection = std::make_unique<Connection>(*this, fd);
      Connection* added = connection.get();
      connections.emplace(added, std::move(connection));
      crowd = std::max(crowd, connections.size());
      ++accepted;
      added->begin();
      if (options.budget->connections() > kMaxAnonymous)
        options.budget->evict_idle(env.clock->now());
    } else if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
      log::warn("http", "failed to accept connections; raise the open file limit",
                {{"server", options.name}, {"error", errno_error(errno, "accept")}});
      options.budget->evict_idle(env.clock->now());
      return false;
    } else if (errno != EINTR && errno != ECONNABORTED) {
      break;
    }
  }
  return true;
}

Task<void> Server::Impl::accept_all() {
  while (!stopping) {
    while (connections.size() >= options.limits.connections) co_await slot_free.wait();
    boost::system::error_code ec;
    co_await acceptor->async_wait(asio::posix::descriptor_base::wait_read,
                                  asio::redirect_error(asio::use_awaitable, ec));
    if (ec || stopping) co_return;
    if (!accept_some()) co_await env.clock->sleep_for(kAcceptDelay);
    if (accepted < kAcceptsPerIteration) continue;
    accepted = 0;
    if (options.budget->nearly_full()) co_await env.clock->sleep_for(kAcceptThrottle);
  }
}

Task<void> Server::Impl::reap() {
  // Joining disables cancellation, so this task checks for shutdown itself.
  while (!stopping || !connections.empty()) {
    if (ended.empty()) {
      co_await connection_closed.wait();
      continue;
    }
    Connection* connection = ended.back();
    ended.pop_back();
    co_await connection->join();
    connections.erase(connection);
    slot_free.notify_all();
    trim_heap();
  }
}

// malloc retains fragmented free memory until it is trimmed, which matters after many connections
// close.
void Server::Impl::trim_heap() {
  if (crowd < kTrimThreshold || connections.size() > crowd / 4) return;
  crowd = connections.size();
  ::malloc_trim(0);
}

Task<Result<void>> Server::Impl::wait_for_earlier() {
  co_await earlier_deadline.wait();
  co_return Result<void>{};
}

Task<void> Server::Impl::sweep() {
  for (;;) {
    while (next_deadline == TimePoint::max()) co_await earlier_deadline.wait();
    const Duration wait = next_deadline - env.clock->now();
    if (wait > Duration::zero()) {
      co_await with_timeout(*env.clock, wait, std::string(), wait_for_earlier());
    }
    const TimePoint now = env.clock->now();
    if (now < next_deadline) continue;
    TimePoint next = TimePoint::max();
    for (const auto& [connection, owner] : connections) {
      if (connection->deadline() <= now) connection->expire();
      next = std::min(next, connection->deadline());
    }
    next_deadline = next == TimePoint::max() ? next : std::max(next, now + kSweepInterval);
  }
}

Task<Result<void>> Server::Impl::wait_until_empty() {
  while (!connections.empty()) co_await slot_free.wait();
  co_return Result<void>{};
}

void Server::Impl::register_metrics() {
  if (env.metrics == nullptr) return;
  open_connections = &env.metrics->gauge("skiff_http_connections", "Open connections.", {"server"},
                                         {options.name});
  requests = &env.metrics->counter("skiff_http_requests_total", "Requests dispatched to a handler.",
                                   {"server"}, {options.name});
  evictions = &env.metrics->counter("skiff_http_evictions_total",
                                    "Connections closed to stay within the memory budget.",
                                    {"server"}, {options.name});
  rejections = &env.metrics->counter("skiff_http_refusals_total",
                                     "Requests refused as malformed, too large or too slow.",
                                     {"server"}, {options.name});
}

Server::Server(Env env, Handler& handler, ServerOptions options)
    : impl_(std::make_unique<Impl>(std::move(env), handler, std::move(options))) {
  impl_->register_metrics();
}

Server::~Server() {
  SKIFF_ASSERT(impl_->tasks.size() == 0, "an HTTP server was destroyed before it was stopped");
}

Result<void> Server::listen() {
  ServerOptions& options = impl_->options;
  if (options.tls) SKIFF_CHECK(set_tls(*options.tls));
  SKIFF_TRY(const Listener listener,
            options.socket ? taken_over(*options.socket)
                           : listen_on(options.address, options.port, options.port_flag));
  impl_->port = listener.port;
  impl_->acceptor =
      std::make_unique<asio::posix::stream_descriptor>(impl_->env.executor, listener.fd);
  const auto spawn = [impl = impl_.get()](const char* name, Task<void> (Impl::*task)()) {
    impl->tasks.spawn(name,
                      retry_on_exception(impl->env, "http", name, std::bind_front(task, impl)));
  };
  spawn("http accept", &Impl::accept_all);
  spawn("http deadlines", &Impl::sweep);
  spawn("http reaper", &Impl::reap);
  return {};
}

std::uint16_t Server::port() const noexcept { return impl_->port; }
std::size_t Server::connections() const noexcept { return impl_->connections.size(); }

Result<void> Server::set_tls(TlsServerOptions tls) {
  SKIFF_TRY(impl_->tls, TlsContext::for_server(tls));
  impl_->options.tls = std::move(tls);
  return {};
}

Task<void> Server::stop(Duration grace) {
  Impl& impl = *impl_;
  impl.stopping = true;
  impl.connection_closed.notify_all();
  if (impl.acceptor) {
    boost::system::error_code ignored;
    impl.acceptor->close(ignored);
  }
  for (const auto& [connection, owner] : impl.connections) connection->stop();
  if (!impl.connections.empty() && grace > Duration::zero()) {
    co_await with_timeout(*impl.env.clock, grace, std::string(), impl.wait_until_empty());
  }
  for (const auto& [connection, owner] : impl.connections) connection->cancel();
  co_await impl.wait_until_empty();
  impl.tasks.cancel();
  co_await impl.tasks.join();
}

}  // namespace skiff::http
