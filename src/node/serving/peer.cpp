#include "peer.hpp"

#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/inotify.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <filesystem>

#include "messages.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/node/serving/process.hpp"

namespace skiff::serving {
namespace {

constexpr int kPatienceMilliseconds = 10'000;
constexpr std::size_t kMaxGreetingMessages = 20'000;

// Binds or connects through a descriptor of the directory, whose path may not fit into sun_path.
Result<UniqueFd> control_socket(const std::filesystem::path& path,
                                int (*operation)(int, const sockaddr*, socklen_t)) {
  const UniqueFd directory(::open(path.parent_path().c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!directory) return errno_error(errno, "failed to open " + path.parent_path().string());
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  fmt::format("/proc/self/fd/{}/{}", directory.get(), path.filename().string())
      .copy(address.sun_path, sizeof address.sun_path - 1);
  UniqueFd socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (socket && operation(socket.get(), reinterpret_cast<sockaddr*>(&address), sizeof address) == 0)
    return socket;
  const int error_number = errno;
  Error error = errno_error(error_number, "failed to use the socket " + path.string());
  if (error_number == ECONNREFUSED) error.code = Code::not_found;
  return error;
}

std::vector<Peer> connect_to_peers(const Host& host, std::string_view command) {
  std::vector<Peer> peers;
  for (const std::string& name : files::list_or_empty(host.directory())) {
    if (!name.ends_with(".sock")) continue;
    if (!command.empty() && !name.starts_with(std::string(command) + ".")) continue;
    Peer peer;
    peer.path = host.directory() + "/" + name;
    Result<UniqueFd> connection = control_socket(peer.path, ::connect);
    if (!connection) {
      // If a process does listen on it, this makes it leave.
      ::unlink(peer.path.c_str());
      if (connection.error().code != Code::not_found)
        log::warn("serving", "failed to reach a process", {{"error", connection.error()}});
      continue;
    }
    peer.connection = std::move(*connection);
    ucred owner{};
    socklen_t size = sizeof owner;
    ::getsockopt(peer.connection.get(), SOL_SOCKET, SO_PEERCRED, &owner, &size);
    // The socket names the node until a new process has called listen() itself.
    if (owner.pid > 0 && owner.pid != ::getpid()) {
      peer.pid = owner.pid;
      peer.pidfd.reset(sys::real_system().pidfd_open(owner.pid));
    }
    peers.push_back(std::move(peer));
  }
  return peers;
}

Result<void> read_greeting(Peer& peer) {
  MessageReader reader(kMaxBytesToNode);
  const RealClock clock;
  const TimePoint deadline = clock.now() + std::chrono::milliseconds(kPatienceMilliseconds);
  for (std::size_t count = 0; count < kMaxGreetingMessages && clock.now() < deadline;) {
    SKIFF_TRY(std::optional<Message> message, reader.read(peer.connection.get()));
    if (!message) {
      wait_readable(peer.connection.get(), 100);
      continue;
    }
    ++count;
    if (message->kind == Message::Kind::socket && message->descriptor) {
      peer.sockets[message->name] = std::move(message->descriptor);
    } else if (message->kind == Message::Kind::log) {
      peer.log = std::move(message->descriptor);
    } else if (message->kind == Message::Kind::identity) {
      peer.identity = std::move(message->name);
      return {};
    }
  }
  return Error{Code::timeout, "it does not answer"};
}

void end_peer(const Peer& peer) {
  peer.kill();
  if (peer.pidfd && !peer.has_exited(kPatienceMilliseconds))
    log::error("serving", "failed to end a process", {{"pid", peer.pid}, {"socket", peer.path}});
  peer.reap();
}

std::uint16_t local_port(const UniqueFd& socket) {
  sockaddr_in6 address{};  // the port is at the same offset for IPv4
  socklen_t size = sizeof address;
  ::getsockname(socket.get(), reinterpret_cast<sockaddr*>(&address), &size);
  return ntohs(address.sin6_port);
}

// The events on which a process leaves: see Runner::watch(). Only its directory reports the
// deletion of a file that is in use, as the data directory is while the access log is open.
UniqueFd make_watch(const std::filesystem::path& data_dir,
                    const std::filesystem::path& socket_path) {
  UniqueFd watch(::inotify_init1(IN_CLOEXEC | IN_NONBLOCK));
  const auto add = [&watch](const std::filesystem::path& directory, std::uint32_t events) {
    return ::inotify_add_watch(watch.get(), directory.c_str(), events) >= 0;
  };
  if (watch && add(data_dir, IN_DELETE_SELF | IN_MOVE_SELF) &&
      add(socket_path.parent_path(), IN_DELETE | IN_MOVE_SELF)) {
    add(data_dir.parent_path(), IN_DELETE);  // a rootless node may not be allowed to read it
    return watch;
  }
  log::warn("serving", "failed to watch the data directory, so a process will end with skiff",
            {{"error", errno_error(errno, "inotify")}, {"socket", socket_path.string()}});
  return {};
}

// A namespace or file keeps its numbers for as long as a process or socket uses it.
std::string file_identity(const std::string& path) {
  struct stat file {};
  ::stat(path.c_str(), &file);
  return fmt::format("{}:{}", file.st_dev, file.st_ino);
}

}  // namespace

bool wait_readable(int fd, int milliseconds) {
  pollfd wanted{fd, POLLIN, 0};
  int ready = 0;
  while ((ready = ::poll(&wanted, 1, milliseconds)) < 0 && errno == EINTR) {
  }
  return ready > 0;
}

bool Peer::has_exited(int milliseconds) const {
  return pidfd && wait_readable(pidfd.get(), milliseconds);
}

void Peer::kill() const {
  if (pidfd) ::syscall(SYS_pidfd_send_signal, pidfd.get(), SIGKILL, nullptr, 0);
}

std::string Peer::reap() const {
  ::unlink(path.c_str());
  constexpr auto kByPidfd = static_cast<idtype_t>(3);  // P_PIDFD
  siginfo_t info{};
  if (pidfd) ::waitid(kByPidfd, static_cast<id_t>(pidfd.get()), &info, WEXITED | WNOHANG);
  if (info.si_pid == 0) return "no status, since it was adopted";
  return fmt::format("{} {}", info.si_code == CLD_EXITED ? "exit code" : "signal", info.si_status);
}

std::vector<Peer> find_peers(const Host& host, std::string_view command) {
  std::vector<Peer> peers;
  for (Peer& peer : connect_to_peers(host, command)) {
    const Result<void> greeted = read_greeting(peer);
    if (greeted) {
      peers.push_back(std::move(peer));
      continue;
    }
    log::warn("serving", "failed to adopt a process; ending it",
              {{"socket", peer.path}, {"error", greeted.error()}});
    end_peer(peer);
  }
  return peers;
}

Result<Peer> start_peer(const Host& host, const std::string& command, const std::string& netns_path,
                        std::uint64_t unique_number) {
  ::mkdir(host.state_dir.c_str(), 0711);  // the next call reports a failure
  SKIFF_CHECK(files::make_private_directory(host.directory()));
  Peer peer;
  peer.path = fmt::format("{}/{}.{:x}.sock", host.directory(), command, unique_number);
  peer.identity = identity_in(netns_path);
  SKIFF_TRY(const UniqueFd listener, control_socket(peer.path, ::bind));
  int ends[2];
  if (::listen(listener.get(), SOMAXCONN) != 0 ||
      ::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, ends) != 0) {
    return errno_error(errno, "failed to start skiff " + command);
  }
  peer.log.reset(ends[0]);
  const UniqueFd errors(ends[1]);
  // Before the start, so that the process sees the end of this one whenever that comes.
  SKIFF_TRY(peer.connection, control_socket(peer.path, ::connect));
  std::error_code ignored;  // the watch fails too
  const std::filesystem::path data_dir = std::filesystem::canonical(host.data_dir, ignored);
  const UniqueFd watch = make_watch(data_dir, peer.path);
  api::Value names = api::Value::object();
  for (const std::filesystem::path& path : {data_dir, std::filesystem::path(peer.path)})
    names.set(path.filename().string(), true);
  if (!try_send(peer.connection.get(), {Message::Kind::identity, peer.identity, names},
                watch.get()))
    return errno_error(errno, "failed to write to " + peer.path);
  const int stdio[3] = {listener.get(), peer.log.get(), errors.get()};
  const auto spawn = [&]() -> Result<void> {
    // The last argument only tells an administrator which node it belongs to.
    SKIFF_TRY(peer.pid, sys::spawn_self({"skiff", command, host.state_dir}, stdio));
    return {};
  };
  SKIFF_CHECK(netns_path.empty() ? spawn() : netlink::in_netns(netns_path, spawn));
  peer.pidfd.reset(sys::real_system().pidfd_open(peer.pid));
  if (!peer.pidfd) return errno_error(-peer.pidfd.get(), "failed to watch skiff " + command);
  return peer;
}

std::string socket_name(std::string_view what, const std::string& netns_path) {
  return fmt::format("{} in {}", what,
                     file_identity(netns_path.empty() ? "/proc/thread-self/ns/net" : netns_path));
}

std::string identity_in(const std::string& netns_path) {
  return socket_name(file_identity("/proc/self/exe"), netns_path);
}

void end_processes(const Host& host, std::string_view command) {
  for (const Peer& peer : connect_to_peers(host, command)) end_peer(peer);
}

void end_processes_on_port(const Host& host, std::uint16_t port) {
  for (const Peer& peer : find_peers(host, "")) {
    const auto is_on_port = [port](const auto& entry) { return local_port(entry.second) == port; };
    if (std::ranges::any_of(peer.sockets, is_on_port)) end_peer(peer);
  }
}

}  // namespace skiff::serving
