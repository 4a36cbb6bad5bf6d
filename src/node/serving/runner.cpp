#include "runner.hpp"

#include <fcntl.h>
#include <sys/inotify.h>
#include <sys/socket.h>

#include <boost/asio/io_context.hpp>
#include <csignal>
#include <cstring>

#include "sandbox.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/linux/program_pages.hpp"

namespace skiff::serving {
namespace {

// Whether a watched directory itself is gone, or an entry that is in `names`.
bool reports_removal(std::string_view events, const api::Value& names) {
  while (events.size() >= sizeof(inotify_event)) {
    inotify_event event{};
    std::memcpy(&event, events.data(), sizeof event);
    const std::string_view padded = events.substr(sizeof event, event.len);
    events.remove_prefix(sizeof event + padded.size());
    if ((event.mask & IN_Q_OVERFLOW) != 0) continue;
    if (padded.empty()) return true;
    if ((event.mask & IN_DELETE) != 0 && names.has(padded.substr(0, padded.find('\0'))))
      return true;
  }
  return false;
}

Task<void> run_into(Runner* runner, Result<void>* outcome) { *outcome = co_await runner->run(); }

}  // namespace

Runner::Runner(Env env, const Program& program, UniqueFd listener, int log)
    : env_(env),
      listener_(env.executor, listener.release()),
      log_(log),
      tasks_(env.executor),
      leave_requested_(env.executor) {
  service_ = program.make(env, [this](api::Value body) {
    return node_ != nullptr &&
           try_send(node_->native(), {Message::Kind::report, "", std::move(body)});
  });
}

Task<Result<void>> Runner::run() {
  service_->start(tasks_);
  tasks_.spawn("heartbeats", send_heartbeats());
  co_await race(accept_nodes(), wait_for_leave());
  sockets_.clear();
  // A node that starts meanwhile must still find this process, to be able to end it.
  co_await race(service_->drain(), accept_nodes());
  co_await tasks_.cancel_and_join();
  co_return outcome_;
}

Task<void> Runner::send_heartbeats() {
  for (;;) {
    co_await env_.clock->sleep_for(kHeartbeatPeriod);
    if (node_ != nullptr) try_send(node_->native(), {Message::Kind::heartbeat});
  }
}

Task<void> Runner::wait_for_leave() {
  while (!leaving_) co_await leave_requested_.wait();
}

void Runner::leave() {
  leaving_ = true;
  leave_requested_.notify_all();
}

Task<void> Runner::accept_nodes() {
  for (;;) {
    co_await listener_.async_wait(asio::posix::descriptor_base::wait_read, asio::use_awaitable);
    UniqueFd connection(
        ::accept4(listener_.native_handle(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    if (!connection) {
      co_await env_.clock->sleep_for(100ms);  // until a descriptor is free
      continue;
    }
    co_await serve_node(std::move(connection));
    if (sockets_.empty() || !adoptable_) leave();
  }
}

Task<void> Runner::serve_node(UniqueFd connection) {
  MessageSocket node(env_.executor, std::move(connection), kMaxBytesToProcess);
  // If the node has ended already, what it has sent still counts.
  (void)co_await greet(&node);
  node_ = &node;
  const ScopeExit forget([this] { node_ = nullptr; });
  if (!leaving_) service_->begin();
  for (;;) {
    Result<Message> message = co_await node.receive();
    if (!message && message.error().code == Code::unavailable) co_return;
    Result<void> handled;
    if (!message) handled = message.error();
    if (message && !leaving_) handled = co_await handle(std::move(*message), &node);
    if (!handled) {
      outcome_ = annotate(handled.error(), "failed to apply the configuration");
      co_return leave();
    }
    co_await yield();  // receiving does not have to suspend
  }
}

Task<Result<void>> Runner::greet(MessageSocket* node) {
  for (const auto& [name, socket] : sockets_)
    SKIFF_CO_CHECK(co_await node->send({Message::Kind::socket, name}, socket.descriptor.get()));
  SKIFF_CO_CHECK(co_await node->send({Message::Kind::log}, log_));
  co_return co_await node->send({Message::Kind::identity, identity_});
}

Task<Result<void>> Runner::handle(Message message, MessageSocket* node) {
  using enum Message::Kind;
  switch (message.kind) {
    case identity:
      identity_ = message.name;
      adoptable_ = static_cast<bool>(message.descriptor);
      if (adoptable_)
        tasks_.spawn("data directory", watch(std::move(message.descriptor), message.body));
      break;
    case configure:
      co_return co_await service_->configure(std::move(message.body),
                                             std::move(message.descriptor));
    case complete:
      service_->complete();
      break;
    case socket:
      co_return listen(std::move(message));
    case close:
      if (sockets_.erase(message.name) > 0) service_->close(message.name);
      break;
    case sync:
      (void)co_await node->send({sync});  // the next receive() notices a closed connection
      break;
    case Message::Kind::leave:
      this->leave();
      break;
    case log:
    case report:
    case heartbeat:
    case unknown:
      break;
  }
  co_return Result<void>();
}

Result<void> Runner::listen(Message message) {
  if (const auto known = sockets_.find(message.name); known != sockets_.end()) {
    if (known->second.options == message.body) return {};
    service_->close(message.name);
  }
  UniqueFd copy(::fcntl(message.descriptor.get(), F_DUPFD_CLOEXEC, 0));
  if (!copy) return errno_error(errno, message.name);
  sockets_[message.name] = {std::move(copy), message.body};
  return service_->listen(message.name, message.body, std::move(message.descriptor));
}

// No node will adopt this process once its control socket or the data directory is gone.
// `events` is an inotify instance, and the keys of `names` are the base names of those two files.
Task<void> Runner::watch(UniqueFd events, api::Value names) {
  asio::posix::stream_descriptor inotify(env_.executor, events.release());
  for (std::string buffer(1024, '\0');;) {
    const std::size_t size =
        co_await inotify.async_read_some(asio::buffer(buffer), asio::use_awaitable);
    if (!reports_removal(std::string_view(buffer).substr(0, size), names)) continue;
    adoptable_ = false;
    if (node_ == nullptr) leave();
  }
}

int run(const Program& program) {
  ::signal(SIGPIPE, SIG_IGN);
  (void)!::chdir("/");                    // so that it keeps no file system busy
  ::listen(kControlListener, SOMAXCONN);  // so that SO_PEERCRED names this process
  log::set_sink([](std::string_view line) {
    ::send(STDERR_FILENO, line.data(), std::min(line.size(), kMaxLogLineBytes), MSG_DONTWAIT);
  });
  sys::keep_program_pages();
  Result<void> outcome = enter_sandbox(program.user, program.start_threads);
  if (outcome) {
    asio::io_context io(1);
    RealClock clock;
    SystemRandom random;
    metrics::Registry metrics;
    BlockingPool no_threads(0);
    Runner runner({io.get_executor(), &clock, &random, &metrics, &no_threads}, program,
                  UniqueFd(kControlListener), kLogReader);
    run_to_completion(io, run_into(&runner, &outcome));
  }
  if (!outcome) log::error("serving", "exiting", {{"error", outcome.error()}});
  return outcome ? 0 : 1;
}

}  // namespace skiff::serving
