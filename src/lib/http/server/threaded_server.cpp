#include "skiff/lib/http/threaded_server.hpp"

#include <fcntl.h>
#include <pthread.h>

#include <future>

#include "server/remote_handler.hpp"
#include "server/server_loop.hpp"
#include "skiff/lib/base/supervisor.hpp"

namespace skiff::http {
namespace {

// Created and destroyed on the event loop, while run() is not in progress.
struct ConnectionThread {
  ConnectionThread(const Env& loop, Handler& handler, ServerOptions options)
      : supervisor(Env{io.get_executor(), loop.clock}),
        env{component_env(supervisor.env(), "connections").executor, loop.clock, nullptr,
            loop.metrics, loop.blocking},
        remote(loop, env.executor, handler),
        server(env, handler, std::move(options)),
        stopping(env.executor) {
    server.remote = &remote;
  }
  ~ConnectionThread() {
    thread.post([this] { prepared.reset(); });  // in case run() was never called
  }

  std::future<void> prepare(std::function<std::shared_ptr<void>()> function) {
    const auto task = std::make_shared<std::packaged_task<void()>>([this, function] {
      ::pthread_setname_np(::pthread_self(), "connections");
      if (function) prepared = function();
    });
    std::future<void> done = task->get_future();
    thread.post([task] { (*task)(); });
    return done;
  }

  // The io_context runs out of work when its server has stopped.
  Task<void> run() {
    return thread.run(std::function<void()>([this] {
      io.run();
      prepared.reset();
    }));
  }

  asio::io_context io{1};
  // Makes an exception end only the task that threw it. Its metrics would count as the event loop's
  // time, so it has none.
  Supervisor supervisor;
  Env env;
  RemoteHandler remote;
  ServerLoop server;
  TaskGroup stopping;
  std::shared_ptr<void> prepared;  // used on the thread only
  BlockingPool thread{1};
};

using Threads = std::vector<std::unique_ptr<ConnectionThread>>;

// Waits until all are prepared, because a thread that failed later would still get connections.
Result<Threads> create_threads(const Env& loop, Handler& handler, ServerOptions options,
                               const ConnectionThreads& settings) {
  options.limits.connections =
      std::max<std::size_t>(options.limits.connections / settings.count, 1);
  Threads threads;
  std::vector<std::future<void>> preparing;
  try {
    while (threads.size() < settings.count) {
      threads.push_back(std::make_unique<ConnectionThread>(loop, handler, options));
      options.budget = threads.back()->server.options.budget;
      preparing.push_back(threads.back()->prepare(settings.prepare));
    }
    for (std::future<void>& done : preparing) done.get();
  } catch (const std::exception& e) {
    return Error{Code::unavailable, std::string("failed to start a connection thread: ") +
                                        e.what() + "; raise the limits on tasks and memory"};
  }
  return threads;
}

}  // namespace

struct ThreadedServer::Impl {
  Impl(Env e, Handler& h, ServerOptions o, ConnectionThreads t)
      : env(std::move(e)), handler(h), options(std::move(o)), settings(std::move(t)) {}

  Env env;
  Handler& handler;
  ServerOptions options;
  ConnectionThreads settings;
  std::optional<Server> unthreaded;
  std::uint16_t port = 0;
  Threads threads;
  TaskGroup running{env.executor};
};

ThreadedServer::ThreadedServer(Env env, Handler& handler, ServerOptions options,
                               ConnectionThreads threads)
    : impl_(
          std::make_unique<Impl>(std::move(env), handler, std::move(options), std::move(threads))) {
  if (impl_->settings.count == 0) impl_->unthreaded.emplace(impl_->env, handler, impl_->options);
}

ThreadedServer::~ThreadedServer() = default;

Result<void> ThreadedServer::listen() {
  Impl& impl = *impl_;
  if (impl.unthreaded) return impl.unthreaded->listen();
  std::shared_ptr<const TlsContext> tls;  // shared, so that any thread can resume a session
  if (impl.options.tls) {
    SKIFF_TRY(tls, TlsContext::for_server(*impl.options.tls));
  }
  SKIFF_TRY(const Listener listener, open_listener(impl.options));
  std::vector<UniqueFd> sockets;
  sockets.emplace_back(listener.fd);
  while (sockets.size() < impl.settings.count) {
    if (!sockets.emplace_back(::fcntl(listener.fd, F_DUPFD_CLOEXEC, 0))) {
      return errno_error(errno, "failed to duplicate the listening socket");
    }
  }
  impl.port = listener.port;

  SKIFF_TRY(impl.threads, create_threads(impl.env, impl.handler, impl.options, impl.settings));
  std::vector<ServerLoop*> peers;
  for (const auto& thread : impl.threads) {
    thread->server.tls.store(tls);
    peers.push_back(&thread->server);
  }
  for (std::size_t i = 0; i < peers.size(); ++i) peers[i]->start(std::move(sockets[i]), peers);
  for (const auto& thread : impl.threads) impl.running.spawn("connection thread", thread->run());
  return {};
}

std::uint16_t ThreadedServer::port() const noexcept {
  return impl_->unthreaded ? impl_->unthreaded->port() : impl_->port;
}

Result<void> ThreadedServer::set_tls(TlsServerOptions tls) {
  if (impl_->unthreaded) return impl_->unthreaded->set_tls(std::move(tls));
  SKIFF_TRY(const auto context, TlsContext::for_server(tls));
  impl_->options.tls = std::move(tls);
  for (const auto& thread : impl_->threads) thread->server.tls.store(context);
  return {};
}

std::size_t ThreadedServer::connections() const noexcept {
  std::size_t sum = impl_->unthreaded ? impl_->unthreaded->connections() : 0;
  for (const auto& thread : impl_->threads) sum += thread->server.load();
  return sum;
}

Task<void> ThreadedServer::stop(Duration grace) {
  if (impl_->unthreaded) co_await impl_->unthreaded->stop(grace);
  for (const auto& thread : impl_->threads) {
    thread->remote.run_on_thread(
        [t = thread.get(), grace] { t->stopping.spawn("http stop", t->server.stop(grace)); });
  }
  co_await impl_->running.join();
  for (const auto& thread : impl_->threads) co_await thread->remote.join();
}

}  // namespace skiff::http
