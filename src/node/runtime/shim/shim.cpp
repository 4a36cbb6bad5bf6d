#include "shim/shim.hpp"

#include <fcntl.h>
#include <netinet/in.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::runtime::shim {
namespace {

using protocol::Frame;
using protocol::Message;
using protocol::State;
using protocol::Tag;
using protocol::Type;

constexpr std::int64_t millisecond = 1'000'000;
constexpr std::int64_t connect_timeout = 60'000 * millisecond;
constexpr std::size_t max_clients = 16;

void append_children(pid_t pid, std::vector<pid_t>& out) {
  sys::System& system = sys::real_system();
  const std::string tasks = fmt::format("/proc/{}/task/", pid);
  std::vector<std::string> threads;
  system.list_directory(tasks.c_str(), threads);  // empty if it has exited
  for (const std::string& thread : threads) {
    std::string text;
    system.read_file((tasks + thread + "/children").c_str(), text);
    for (const std::string_view child : split_nonempty(text, " ")) {
      if (const auto number = parse_integer<pid_t>(child)) out.push_back(*number);
    }
  }
}

// Kills the process, its descendants and their process groups. Its own group is not
// enough: timeout(1) and shells with job control start others.
void kill_process_tree(pid_t root) {
  constexpr std::size_t max_processes = 4096;
  std::vector<pid_t> tree{root};
  for (std::size_t i = 0; i < tree.size() && i < max_processes; ++i) {
    ::kill(tree[i], SIGSTOP);  // so that it neither forks nor reaps, which would free a PID
    append_children(tree[i], tree);
  }
  for (const pid_t pid : tree) {
    // A process that has only just been forked is still in the shim's group.
    if (const pid_t group = ::getpgid(pid); group > 1 && group != ::getpgrp()) {
      ::kill(-group, SIGKILL);
    }
    ::kill(pid, SIGKILL);
  }
}

void signal_exec(const Exec& exec, int number) {
  if (exec.pid <= 0) return;
  if (number == SIGKILL && exec.kill_descendants) return kill_process_tree(exec.pid);
  ::kill(exec.pid, number);
}

}  // namespace

Shim::Shim(UniqueFd listener, UniqueFd signals, pid_t pause, std::string directory) noexcept
    : listener_(std::move(listener)),
      signals_(std::move(signals)),
      pause_(pause),
      directory_(std::move(directory)),
      connect_deadline_(monotonic_nanoseconds() + connect_timeout) {
  loop_.watch(listener_.get(), on_connect_);
  loop_.watch(signals_.get(), on_signal_);
}

void Shim::run() {
  while (true) {
    loop_.run_once(next_deadline());
    check_deadlines();
    drop_dead_clients();
    // After SIGTERM, the shim stays to record the logs and exit codes of its containers.
    const auto exited = [](const Container& c) { return c.state == State::exited; };
    if (terminating_ && !shutting_down_ && std::ranges::all_of(containers_, exited)) {
      shutting_down_ = true;
      kill_all();
    }
    if (shutting_down_ && try_finish_shutdown()) return;
  }
}

void Shim::accept() {
  UniqueFd fd(::accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
  if (!fd || clients_.size() >= max_clients) return;
  connect_deadline_ = 0;
  Client& client = clients_.emplace_back(*this, std::move(fd));
  loop_.watch(client.fd(), client);
}

void Shim::drop_dead_clients() {
  for (auto it = clients_.begin(); it != clients_.end();) {
    if (!it->dead()) {
      ++it;
      continue;
    }
    Client* gone = &*it;
    for (auto& c : containers_) {
      if (c.start_client == gone) c.start_client = nullptr;
    }
    for (auto& e : execs_) {
      if (e.client != gone) continue;
      e.client = nullptr;
      // No client waits for the result of a probe or hook. A user's command goes on.
      if (e.kill_descendants || e.report) signal_exec(e, SIGKILL);
    }
    if (shutdown_client_ == gone) shutdown_client_ = nullptr;
    loop_.forget(gone->fd());
    it = clients_.erase(it);
  }
}

void Shim::handle(Client& client, const Message& m, std::vector<UniqueFd> descriptors) {
  switch (m.type) {
    case Type::hello: {
      Frame frame(Type::ok, m.request);
      frame.put(Tag::version, protocol::version);
      frame.put(Tag::pid, static_cast<std::uint64_t>(::getpid()));
      frame.put(Tag::pause_pid, static_cast<std::uint64_t>(pause_));
      return client.send(frame.finish());
    }
    case Type::start:
      return start(client, m, std::move(descriptors));
    case Type::exec:
      return exec(client, m, std::move(descriptors));
    case Type::signal:
      return signal(client, m);
    case Type::stop:
      return stop(client, m);
    case Type::list:
      return list(client, m);
    case Type::remove:
      return remove(client, m);
    case Type::attach:
      return attach(client, m, std::move(descriptors));
    case Type::dial:
      return dial(client, m);
    case Type::shutdown:
      return shut_down(client, m);
    default:
      return client.fail(m.request, "this shim version does not support the request");
  }
}

void Shim::reap() {
  signalfd_siginfo info;
  while (::read(signals_.get(), &info, sizeof info) > 0) {
    if (info.ssi_signo == SIGTERM) terminating_ = true;
  }
  int status = 0;
  pid_t pid = 0;
  while ((pid = ::waitpid(-1, &status, WNOHANG)) > 0) {
    follow_late_forks();
    if (pid == pause_) {
      // The kernel has killed all containers in its PID namespace.
      pause_ = 0;
      continue;
    }
    const auto c = std::ranges::find(containers_, pid, &Container::pid);
    if (c != containers_.end()) {
      handle_exit(*c, status);
      continue;
    }
    const auto e = std::ranges::find(execs_, pid, &Exec::pid);
    if (e != execs_.end()) handle_exit(*e, status);
  }
}

void Shim::signal(Client& client, const Message& m) {
  const auto number = static_cast<int>(m.number(Tag::signal));
  if (m.has(Tag::exec)) {
    const auto e = std::ranges::find(execs_, m.text(Tag::exec), &Exec::id);
    if (e != execs_.end()) signal_exec(*e, number);
  } else if (const Container* c = find(m.text(Tag::container))) {
    if (c->state != State::exited && c->pid > 0) ::kill(c->pid, number);
  }
  client.ok(m.request);
}

void Shim::stop(Client& client, const Message& m) {
  Container* c = find(m.text(Tag::container));
  if (!c || c->state == State::exited || c->pid <= 0) return client.ok(m.request);
  auto grace = static_cast<std::int64_t>(m.number(Tag::grace_ms)) * millisecond;
  std::int64_t at = monotonic_nanoseconds() + grace;
  // Send the signal only once. Later requests can only shorten the deadline.
  if (c->kill_at == 0 && grace > 0) ::kill(c->pid, static_cast<int>(m.number(Tag::signal)));
  if (c->kill_at == 0 || at < c->kill_at) c->kill_at = at;
  client.ok(m.request);
}

void Shim::list(Client& client, const Message& m) {
  for (const auto& c : containers_) client.send(status_frame(c, Type::entry, m.request));
  client.ok(m.request);
}

void Shim::remove(Client& client, const Message& m) {
  Container* c = find(m.text(Tag::container));
  if (c && (c->state != State::exited || c->pid > 0)) {
    return client.fail(m.request, "the container is still running");
  }
  if (c) std::erase_if(containers_, [c](const Container& other) { return &other == c; });
  client.ok(m.request);
}

void Shim::attach(Client& client, const Message& m, std::vector<UniqueFd> descriptors) {
  Container* c = find(m.text(Tag::container));
  if (!c || c->state != State::running) {
    return client.fail(m.request, "the container is not running");
  }
  Output* streams[] = {c->out.get(), c->err.get()};
  for (std::size_t i = 0; i < descriptors.size() && i < 2; ++i) {
    if (streams[i]) streams[i]->attach(std::move(descriptors[i]));
  }
  std::vector<UniqueFd> response;
  int input = c->terminal ? c->terminal.get() : c->input.get();
  if (input >= 0) response.emplace_back(::fcntl(input, F_DUPFD_CLOEXEC, 3));
  const bool keep = m.number(Tag::flags) & protocol::flag_keep_stdin;
  if ((c->flags & protocol::flag_stdin_once) && !keep) c->input.reset();
  Frame frame(Type::ok, m.request, static_cast<std::uint16_t>(response.size()));
  client.send(frame.finish(), std::move(response));
}

// The shim creates the socket because it is in the pod's network namespace. The client waits for
// the connection.
void Shim::dial(Client& client, const Message& m) {
  const bool v6 = m.number(Tag::flags) == 6;
  std::vector<UniqueFd> response;
  response.emplace_back(
      ::socket(v6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  auto port = htons(static_cast<std::uint16_t>(m.number(Tag::port)));
  sockaddr_in address_v4{};
  address_v4.sin_family = AF_INET;
  address_v4.sin_port = port;
  address_v4.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  sockaddr_in6 address_v6{};
  address_v6.sin6_family = AF_INET6;
  address_v6.sin6_port = port;
  address_v6.sin6_addr = in6addr_loopback;
  auto* address =
      v6 ? reinterpret_cast<sockaddr*>(&address_v6) : reinterpret_cast<sockaddr*>(&address_v4);
  int fd = response.front().get();
  if (fd < 0 || (::connect(fd, address, v6 ? sizeof address_v6 : sizeof address_v4) < 0 &&
                 errno != EINPROGRESS)) {
    return client.fail(m.request, sys::error_text(errno));
  }
  client.send(Frame(Type::ok, m.request, 1).finish(), std::move(response));
}

void Shim::shut_down(Client& client, const Message& m) {
  shutting_down_ = true;
  shutdown_client_ = &client;
  shutdown_request_ = m.request;
  kill_all();
}

void Shim::kill_all() {
  for (auto& e : execs_) {
    if (e.pid > 0) ::kill(e.pid, SIGKILL);
  }
  for (auto& c : containers_) {
    if (c.pid > 0) ::kill(c.pid, SIGKILL);
  }
}

bool Shim::try_finish_shutdown() {
  bool busy = std::any_of(containers_.begin(), containers_.end(),
                          [](const Container& c) { return c.pid > 0; });
  if (busy || !execs_.empty()) return false;
  if (pause_ > 0) {
    ::kill(pause_, SIGKILL);
    ::waitpid(std::exchange(pause_, 0), nullptr, 0);
  }
  // Unlink before responding, because skiff may then remove the directory.
  ::unlink((directory_ + "/shim.sock").c_str());
  if (shutdown_client_) {
    ::fcntl(shutdown_client_->fd(), F_SETFL, 0);  // block until the response is sent
    shutdown_client_->ok(shutdown_request_);
  }
  return true;
}

void Shim::check_deadlines() {
  std::int64_t now = monotonic_nanoseconds();
  for (auto& c : containers_) {
    if (c.kill_at == 0 || c.kill_at > now || c.pid <= 0) continue;
    ::kill(c.pid, SIGKILL);
    // Check again later, in case the process is slow to exit.
    c.kill_at = now + 1000 * millisecond;
  }
  if (connect_deadline_ > 0 && connect_deadline_ <= now) {
    connect_deadline_ = 0;
    shutting_down_ = true;
    kill_all();
  }
}

std::int64_t Shim::next_deadline() const {
  std::int64_t next = connect_deadline_;
  for (const auto& c : containers_) {
    if (c.kill_at > 0 && c.pid > 0 && (next == 0 || c.kill_at < next)) next = c.kill_at;
  }
  return next;
}

Container* Shim::find(std::string_view id) {
  for (auto& c : containers_) {
    if (c.id == id) return &c;
  }
  return nullptr;
}

}  // namespace skiff::runtime::shim
