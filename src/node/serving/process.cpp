#include "skiff/node/serving/process.hpp"

#include <fcntl.h>
#include <sys/socket.h>

#include <algorithm>

#include "hang_detector.hpp"
#include "messages.hpp"
#include "peer.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/node_cgroup.hpp"
#include "skiff/node/serving/service.hpp"

namespace skiff::serving {
namespace {

constexpr Duration kStableRun = 1min;  // of a restarted process
constexpr Duration kExitDeadline = kDrainTime + 30s;

// A process that this node is connected to.
struct Child {
  Child(const Executor& executor, Peer found)
      : peer(std::move(found)),
        memory(peer.pid),
        socket(executor, std::move(peer.connection), kMaxBytesToNode),
        changed(executor) {}

  Peer peer;
  HelperMemory memory;
  MessageSocket socket;
  Signal changed;
  bool followed = false;  // it has tasks
  bool retired = false;
  bool disconnected = false;
  bool awaits_sync = false;
  HangDetector hang_detector;
  std::optional<std::string> exit_cause;
};
using ChildPtr = std::shared_ptr<Child>;

// `line` is "TIME LEVEL COMPONENT: MESSAGE", or anything that a crashing process has written.
void relay_line(std::string_view command, std::string_view line) {
  std::string_view rest = line;
  next_token(rest, ' ');
  const Result<log::Level> level = log::parse_level(lower(next_token(rest, ' ')));
  next_token(rest, ':');
  const log::Level used =
      level.has_value() ? std::min(*level, log::Level::error) : log::Level::error;
  if (log::enabled(used)) log::write(used, command, trim(level ? rest : line), {});
}

// Returns false once no further line can come. The process shares the socket's file description,
// so O_NONBLOCK cannot be relied on.
bool relay_waiting_lines(std::string_view command, int log) {
  constexpr int kLinesPerTurn = 64;
  char line[kMaxLogLineBytes];
  for (int i = 0; i < kLinesPerTurn; ++i) {
    const ssize_t size = ::recv(log, line, sizeof line, MSG_DONTWAIT);
    if (size <= 0) return size < 0 && errno == EAGAIN;
    relay_line(command, {line, static_cast<std::size_t>(size)});
  }
  return true;
}

// Returns false at once for a descriptor that cannot be waited for.
Task<bool> until_readable(Executor executor, int fd) {
  asio::posix::stream_descriptor copy(executor);
  UniqueFd duplicate(::fcntl(fd, F_DUPFD_CLOEXEC, 0));
  boost::system::error_code ec;
  if (duplicate) copy.assign(duplicate.get(), ec);
  if (!duplicate || ec) co_return false;
  (void)duplicate.release();
  // Asio may pass on an event of a descriptor that has just been closed.
  do {
    co_await copy.async_wait(asio::posix::descriptor_base::wait_read, asio::use_awaitable);
  } while (!wait_readable(fd, 0));
  co_return true;
}

}  // namespace

Task<void> wait_for_network(Env env, sys::PodNamespace* pod) {
  const sys::PodNamespace::State none;
  co_await race(pod->wait_for_change(&none), env.clock->sleep_for(30s));
}

struct Process::State {
  State(Env e, Options o) : env(e), options(std::move(o)) {
    for (Peer& peer : find_peers(options.host, options.command)) {
      // One that is draining has none, and only needs a deadline.
      auto& list = peer.sockets.empty() ? draining : predecessors;
      for (auto& [name, socket] : peer.sockets) sockets.try_emplace(name, std::move(socket));
      list.push_back(std::make_shared<Child>(env.executor, std::move(peer)));
    }
  }

  void follow(const ChildPtr& child) {
    if (std::exchange(child->followed, true)) return;
    group->spawn(options.command + " replies", read_replies(child));
    group->spawn(options.command + " log", relay_log(child));
    group->spawn(options.command + " exit", wait_for_exit(child));
  }

  Task<void> read_replies(ChildPtr child) {
    while (const Result<Message> message = co_await child->socket.receive()) {
      child->hang_detector.message_received();
      if (message->kind == Message::Kind::report && options.on_report)
        options.on_report(message->body);
      if (message->kind == Message::Kind::sync) child->awaits_sync = false;
      child->changed.notify_all();
      co_await yield();  // receiving does not have to suspend
    }
    child->disconnected = true;
    child->changed.notify_all();
    if (child != current) co_return;
    retire(std::exchange(current, nullptr));
    co_await race(wait_for_cause(child), env.clock->sleep_for(1s));
    const std::string cause = child->exit_cause.value_or("it closed the connection");
    const TimePoint now = env.clock->now();
    const std::optional<TimePoint> previous = std::exchange(last_exit, now);
    if (previous && now - *previous < kStableRun) {
      relay_waiting_lines(options.command, child->peer.log.get());
      throw std::runtime_error(
          fmt::format("skiff {} keeps exiting ({}); see the node's log", options.command, cause));
    }
    log::error(options.command, "the process exited; restarting", {{"cause", cause}});
    options.on_exit();
  }

  static Task<void> wait_for_cause(ChildPtr child) {
    while (!child->exit_cause) co_await child->changed.wait();
  }

  Task<void> relay_log(ChildPtr child) {
    const int log = child->peer.log.get();
    while (relay_waiting_lines(options.command, log)) {
      if (!co_await until_readable(env.executor, log)) break;
    }
  }

  Task<void> wait_for_exit(ChildPtr child) {
    const std::optional<bool> exited = co_await race_for(
        until_readable(env.executor, child->peer.pidfd.get()), wait_for_deadline(child));
    if (!exited) {
      log::warn(options.command,
                child->retired ? "killing a process that has not drained in time"
                               : "killing a process that does not respond",
                {{"pid", child->peer.pid}});
      child->peer.kill();
      // Its replacement does not wait for the exit, which the kernel may delay.
      ::shutdown(child->socket.native(), SHUT_RDWR);
      co_await until_readable(env.executor, child->peer.pidfd.get());
    }
    if (!child->peer.has_exited()) co_return;
    child->exit_cause = child->peer.reap();
    child->changed.notify_all();
  }

  Task<void> wait_for_deadline(ChildPtr child) {
    const auto usage = [&] { return read_usage(child->peer.pid, child->socket.native()); };
    while (!child->retired) {
      if (child->hang_detector.is_hung(usage)) co_return;
      co_await env.clock->sleep_for(kHeartbeatPeriod);
    }
    co_await env.clock->sleep_for(kExitDeadline);
  }

  void retire(const ChildPtr& child) {
    follow(child);
    child->retired = true;
    child->changed.notify_all();
    // If this fails, it has exited, is leaving already, or hangs and will be killed.
    try_send(child->socket.native(), {Message::Kind::leave});
  }

  void retire_all(std::vector<ChildPtr>& children) {
    for (const ChildPtr& child : std::exchange(children, {})) retire(child);
  }

  ChildPtr take_predecessor(const std::string& identity) {
    const auto found = std::ranges::find_if(predecessors, [&](const ChildPtr& child) {
      return child->peer.identity == identity && !child->followed && !child->peer.has_exited();
    });
    if (found == predecessors.end()) return nullptr;
    const ChildPtr child = *found;
    predecessors.erase(found);
    return child;
  }

  Task<Result<void>> send(ChildPtr child, Message message, int descriptor = -1) {
    if (!child) co_return unavailable("skiff " + options.command + " has exited");
    child->hang_detector.message_sent();
    co_return co_await child->socket.send(std::move(message), descriptor);
  }

  // Returns when the process has acted on all earlier messages.
  Task<Result<void>> sync(ChildPtr child) {
    child->awaits_sync = true;
    SKIFF_CO_CHECK(co_await send(child, {Message::Kind::sync}));
    while (child->awaits_sync && !child->disconnected) co_await child->changed.wait();
    if (child->awaits_sync) co_return unavailable("skiff " + options.command + " has exited");
    co_return Result<void>();
  }

  Env env;
  Options options;
  TaskGroup* group = nullptr;
  std::map<std::string, UniqueFd> sockets;
  std::vector<ChildPtr> predecessors;  // they serve until `current` does
  std::vector<ChildPtr> draining;      // until there is a group
  ChildPtr current;
  // Of `current`.
  std::string netns_path;
  bool complete = false;
  std::map<std::string, std::optional<api::Value>>
      served;  // nullopt: with an earlier node's options
  std::optional<TimePoint> last_exit;
};

Process::Process(Env env, Options options)
    : state_(std::make_unique<State>(env, std::move(options))) {}
Process::~Process() = default;

bool Process::inherited() const {
  return !state_->current && std::ranges::any_of(state_->predecessors, [](const ChildPtr& child) {
    return !child->peer.has_exited();
  });
}

Task<void> Process::wait_while_inherited() const {
  while (inherited()) co_await state_->env.clock->sleep_for(1s);
}

Task<Result<bool>> Process::connect(TaskGroup* group, std::string netns_path) {
  State& s = *state_;
  s.group = group;
  s.retire_all(s.draining);
  if (s.current && s.netns_path == netns_path) co_return false;
  // A process has no privilege to change its namespace.
  if (s.current) s.predecessors.push_back(std::exchange(s.current, nullptr));
  s.netns_path = netns_path;
  s.complete = false;
  s.served.clear();
  if ((s.current = s.take_predecessor(identity_in(netns_path)))) {
    for (const auto& [name, moved] : s.current->peer.sockets) s.served.emplace(name, std::nullopt);
    log::info(s.options.command, "adopted the process", {{"pid", s.current->peer.pid}});
    s.follow(s.current);
    co_return true;
  }
  SKIFF_CO_TRY(Peer peer,
               start_peer(s.options.host, s.options.command, netns_path, s.env.random->next()));
  const pid_t pid = peer.pid;
  s.current = std::make_shared<Child>(s.env.executor, std::move(peer));
  s.follow(s.current);
  const Result<void> moved = co_await s.env.blocking->run(
      [&s, pid] { return sys::move_beside_shims(s.options.host.state_dir, pid); });
  if (!moved)
    log::info(s.options.command, "the process stays in skiff's cgroup", {{"error", moved.error()}});
  co_return true;
}

Task<Result<void>> Process::configure(api::Value config, int file) {
  return state_->send(state_->current, {Message::Kind::configure, "", std::move(config)}, file);
}

bool Process::is_open(const std::string& name) const { return state_->sockets.contains(name); }

Result<void> Process::open(const std::string& name, const std::function<Result<UniqueFd>()>& bind) {
  if (!is_open(name)) {
    SKIFF_TRY(UniqueFd socket, bind());
    state_->sockets.emplace(name, std::move(socket));
  }
  return {};
}

Task<void> Process::wait_for_client() const {
  Signal never(state_->env.executor);
  Task<void> any = never.wait();
  const auto one = [](Executor executor, int fd) -> Task<void> {
    co_await until_readable(executor, fd);
  };
  for (const auto& [name, socket] : state_->sockets)
    any = race(std::move(any), one(state_->env.executor, socket.get()));
  co_await std::move(any);
}

Task<Result<void>> Process::serve(Sockets sockets) {
  State& s = *state_;
  const ChildPtr child = s.current;
  if (!child) co_return co_await s.send(child, {});
  std::erase_if(s.sockets, [&](const auto& entry) { return !sockets.contains(entry.first); });
  if (!std::exchange(s.complete, true))
    SKIFF_CO_CHECK(co_await s.send(child, {Message::Kind::complete}));
  for (const auto& [name, options] : sockets) {
    if (s.served[name] == options) continue;
    SKIFF_CO_CHECK(
        co_await s.send(child, {Message::Kind::socket, name, options}, s.sockets.at(name).get()));
    s.served[name] = options;
  }
  for (auto at = s.served.begin(); at != s.served.end();) {
    const bool wanted = sockets.contains(at->first);
    if (!wanted) SKIFF_CO_CHECK(co_await s.send(child, {Message::Kind::close, at->first}));
    at = wanted ? std::next(at) : s.served.erase(at);
  }
  if (s.predecessors.empty()) co_return Result<void>();
  SKIFF_CO_CHECK(co_await s.sync(child));
  log::info(s.options.command, "a new process has taken over", {{"pid", child->peer.pid}});
  s.retire_all(s.predecessors);
  co_return Result<void>();
}

void Process::stop(TaskGroup& group) {
  State& s = *state_;
  s.group = &group;
  if (s.current) s.predecessors.push_back(std::exchange(s.current, nullptr));
  // Otherwise, clients could go on using their connections for the whole drain.
  for (const ChildPtr& child : s.predecessors) {
    for (const auto& [name, socket] : s.sockets)
      try_send(child->socket.native(), {Message::Kind::close, name});
  }
  s.retire_all(s.predecessors);
  s.retire_all(s.draining);
  s.sockets.clear();
}

}  // namespace skiff::serving
