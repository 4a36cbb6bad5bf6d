// Runs and configures the proxy process of a node.
#include "node/proxy_manager.hpp"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <functional>

#include "config/frames.hpp"
#include "node/config_tracker.hpp"
#include "node/listeners.hpp"
#include "node/log_rotation.hpp"
#include "node/port_publisher.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::ingress {
namespace {

constexpr Duration kDebounce = 10ms;
constexpr Duration kRetryDelay = 1s;
constexpr Duration kStableRun = 1min;  // of a restarted proxy
constexpr Duration kLogCheckPeriod = 60s;
constexpr off_t kMaxLogBytes = 64 * 1024 * 1024;

// The node's handle on the ingress proxy process.

class Process {
 public:
  using ExitHandler = std::function<void(const std::string& cause)>;

  // Starts the proxy. `on_exit` is called once with the cause, such as "exit code 1", unless this
  // object was destroyed before. The task that waits for the exit runs in `group` and outlives it.
  // It connects to backends from the network namespace at `netns_path`, or the host's for "".
  static Result<std::unique_ptr<Process>> start(Env env, TaskGroup& group,
                                                const std::string& netns_path, ExitHandler on_exit);
  // Notifies the process to shut down.
  ~Process();

  Task<Result<void>> send(ConfigFrame frame, int fd = -1) {
    return socket_.send(std::move(frame), fd);
  }

 private:
  struct Child;
  Process(Env env, int socket, std::shared_ptr<Child> child)
      : socket_(env.executor, socket), child_(std::move(child)) {}
  static Task<void> wait(std::shared_ptr<Child> child);

  FrameSocket socket_;
  std::shared_ptr<Child> child_;
};

Result<pid_t> spawn_proxy(const std::string& netns_path, const int (&stdio)[3]) {
  pid_t pid = 0;
  const auto spawn = [&]() -> Result<void> {
    SKIFF_TRY(pid, sys::spawn_self({"skiff", "ingress-proxy"}, stdio));
    return {};
  };
  SKIFF_CHECK(netns_path.empty() ? spawn() : netlink::in_netns(netns_path, spawn));
  return pid;
}

struct Process::Child {
  Child(const Executor& executor, pid_t p, int fd) : pid(p), pidfd(executor, fd) {}
  pid_t pid;
  asio::posix::stream_descriptor pidfd;  // readable when the process has ended
  ExitHandler on_exit;
};

Result<std::unique_ptr<Process>> Process::start(Env env, TaskGroup& group,
                                                const std::string& netns_path,
                                                ExitHandler on_exit) {
  int pair[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
    return errno_error(errno, "failed to start the proxy");
  }
  const int stdio[3] = {pair[1], STDERR_FILENO, STDERR_FILENO};
  const auto pid = spawn_proxy(netns_path, stdio);
  ::close(pair[1]);
  const int pidfd = pid ? sys::real_system().pidfd_open(*pid) : -1;
  if (!pid || pidfd < 0) {
    ::close(pair[0]);
    return pid ? errno_error(-pidfd, "failed to watch the proxy") : pid.error();
  }
  auto child = std::make_shared<Child>(env.executor, *pid, pidfd);
  child->on_exit = std::move(on_exit);
  group.spawn("ingress proxy", wait(child));
  return std::unique_ptr<Process>(new Process(env, pair[0], std::move(child)));
}

Process::~Process() { child_->on_exit = nullptr; }

Task<void> Process::wait(std::shared_ptr<Child> child) {
  boost::system::error_code ec;
  co_await child->pidfd.async_wait(asio::posix::descriptor_base::wait_read, error_into(ec));
  if (ec) co_return;
  int status = 0;
  ::waitpid(child->pid, &status, WNOHANG);
  if (!child->on_exit) co_return;
  child->on_exit(WIFSIGNALED(status) ? fmt::format("signal {}", WTERMSIG(status))
                                     : fmt::format("exit code {}", WEXITSTATUS(status)));
}

// Opens the access log, rotating it first if it is full.
Result<UniqueFd> open_log(const std::string& path) {
  std::error_code ignored;
  std::filesystem::create_directories(std::filesystem::path(path).parent_path(), ignored);
  struct stat state {};
  if (::stat(path.c_str(), &state) == 0 && state.st_size > kMaxLogBytes) {
    if (const Result<void> rotated = rotate_log(path); !rotated) {
      log::warn("ingress", "failed to rotate the ingress access log", {{"error", rotated.error()}});
    }
  }
  UniqueFd fd(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0640));
  if (!fd) return errno_error(errno, path);
  return fd;
}

}  // namespace

struct ProxyManager final : controllers::Controller {
  ProxyManager(Env e, client::Client& client, client::InformerFactory& informers, Options o)
      : env(e),
        options(std::move(o)),
        wakeup(env.executor),
        config(env, client, informers, {options.http_port, options.https_port},
               options.cluster_domain, [this] { wakeup.notify_all(); }),
        listeners(options.address) {
    if (options.node_name.empty()) return;
    publisher.emplace(env, client, informers, options.node_name);
    publisher->on_new_user([this] {
      check_ports = true;
      wakeup.notify_all();
    });
  }

  void start(TaskGroup& tasks) override {
    tasks.spawn("ingress", run(&tasks));
    if (!options.log_file.empty()) tasks.spawn("ingress log", watch_log());
  }

  Task<void> run(TaskGroup* tasks) {
    group = tasks;
    co_await config.start(group);
    if (publisher) co_await publisher->adopt_reservations();
    group->spawn("external names", config.resolve_names());
    if (options.pod != nullptr) group->spawn("ingress pod", follow_pod());
    for (bool first = true;; first = false) {
      co_await config.refresh(group);
      check_ports = false;
      const Result<void> synced = co_await sync_proxy();
      if (publisher) publisher->set(proxy_ports);
      // Not earlier, or every restart would remove the annotation.
      if (publisher && first) publisher->start(*group);
      if (!synced) {
        if (synced.error().message != logged_error) {
          log::warn("ingress", "failed to serve Ingresses on this node",
                    {{"error", synced.error()}});
        }
        logged_error = synced.error().message;
        co_await race(wait_for_restart(), env.clock->sleep_for(kRetryDelay));
        continue;
      }
      logged_error.clear();
      while (!needs_restart && !reopen_log && !check_ports && !config.changed())
        co_await wakeup.wait();
      co_await env.clock->sleep_for(kDebounce);
    }
  }

  // The proxy has no privilege to change its namespace, so it is replaced. The ports stay open.
  Task<void> follow_pod() {
    for (;;) {
      co_await options.pod->wait_for_change(&pod);
      pod = options.pod->current();
      needs_restart = true;
      wakeup.notify_all();
    }
  }

  Task<void> wait_for_restart() {
    while (!needs_restart) co_await wakeup.wait();
  }

  // Sends the changes to the proxy, which runs only while there are ports to serve.
  Task<Result<void>> sync_proxy() {
    if (config.ports().empty()) {
      process.reset();
      proxy_ports.clear();
      needs_restart = reopen_log = false;
      for (const auto& [port, tls] : std::exchange(served, {})) listeners.close(port);
      config.forget_sent();
      co_return Result<void>{};
    }
    if (needs_restart || !process) start_proxy();
    if (reopen_log) SKIFF_CO_CHECK(co_await send_log());
    SKIFF_CO_CHECK(co_await config.send_changes(
        [this](ConfigFrame frame) { return process->send(std::move(frame)); }));
    co_return co_await serve_ports();
  }

  // The first exit restarts it at once, while the ports stay open. If the proxy does not stay up,
  // this fails the component, so that supervision backs off and reports it.
  void on_exit(const std::string& cause) {
    const TimePoint now = env.clock->now();
    const std::optional<TimePoint> previous = std::exchange(last_exit, now);
    if (previous && now - *previous < kStableRun) {
      throw std::runtime_error("the ingress proxy keeps exiting (" + cause +
                               "); see the node's log");
    }
    log::error("ingress", "ingress proxy exited; restarting", {{"cause", cause}});
    needs_restart = true;
    wakeup.notify_all();
  }

  void start_proxy() {
    process.reset();
    auto started =
        Process::start(env, *group, pod.path, [this](const std::string& cause) { on_exit(cause); });
    if (!started) throw std::runtime_error(started.error().message);
    process = std::move(*started);
    needs_restart = false;
    reopen_log = true;
    served.clear();
    config.forget_sent();
  }

  // The service proxy would take the port's traffic away, although nothing listens on it.
  Result<int> open_port(std::uint16_t port) {
    const bool is_new = publisher && !listeners.is_open(port);
    const std::string user = is_new ? publisher->user_of(port) : "";
    if (user.empty()) return listeners.open(port);
    return Error{Code::unavailable, fmt::format("port {} is in use by {}", port, user)};
  }

  // Ports are opened last, so that the first client finds the complete configuration.
  Task<Result<void>> serve_ports() {
    const std::map<std::uint16_t, bool> wanted = config.ports();  // a copy: it may change meanwhile
    for (const auto& [port, tls] : std::map(served)) {
      const auto desired = wanted.find(port);
      const bool displaced =
          publisher && publisher->yields_ports() && !publisher->user_of(port).empty();
      if (desired != wanted.end() && desired->second == tls && !displaced) continue;
      SKIFF_CO_CHECK(co_await process->send(ConfigFrame{.close = port}));
      listeners.close(port);
      served.erase(port);
    }
    std::optional<Error> problem;
    proxy_ports.clear();
    for (const auto& [port, tls] : wanted) {
      proxy_ports.push_back(
          {port, tls, port == options.http_port || port == options.https_port, ""});
      if (served.contains(port)) continue;
      const Result<int> socket = open_port(port);
      if (!socket) {
        problem = socket.error();  // the other ports are still served
        proxy_ports.back().error = problem->message;
        continue;
      }
      SKIFF_CO_CHECK(co_await process->send(ConfigFrame{.listen = port, .tls = tls}, *socket));
      served.emplace(port, tls);
      log::info("ingress", "serving", {{"port", port}, {"protocol", tls ? "HTTPS" : "HTTP"}});
    }
    if (problem) co_return *problem;
    co_return Result<void>{};
  }

  Task<Result<void>> send_log() {
    reopen_log = false;
    if (options.log_file.empty()) co_return Result<void>{};
    const Result<UniqueFd> fd = open_log(options.log_file);
    if (!fd) {
      log::warn("ingress", "failed to open the ingress access log", {{"error", fd.error()}});
      co_return Result<void>{};
    }
    co_return co_await process->send(ConfigFrame{.log = true}, fd->get());
  }

  Task<void> watch_log() {
    for (;;) {
      co_await env.clock->sleep_for(kLogCheckPeriod);
      struct stat state {};
      // Also reopen the log if it was moved away.
      const bool exists = ::stat(options.log_file.c_str(), &state) == 0;
      if (!process || (exists && state.st_size <= kMaxLogBytes)) continue;
      reopen_log = true;
      wakeup.notify_all();
    }
  }

  Env env;
  Options options;
  Signal wakeup;
  ConfigTracker config;
  Listeners listeners;
  TaskGroup* group = nullptr;
  std::unique_ptr<Process> process;
  sys::PodNamespace::State pod;
  std::optional<TimePoint> last_exit;
  bool needs_restart = false;
  bool reopen_log = false;
  bool check_ports = false;
  std::map<std::uint16_t, bool> served;  // port -> over TLS
  std::vector<ProxyPort> proxy_ports;
  std::optional<PortPublisher> publisher;
  std::string logged_error;
};

std::unique_ptr<controllers::Controller> make_proxy_manager(controllers::Context context,
                                                            Options options) {
  return std::make_unique<ProxyManager>(context.env, *context.client, *context.informers,
                                        std::move(options));
}

}  // namespace skiff::ingress
