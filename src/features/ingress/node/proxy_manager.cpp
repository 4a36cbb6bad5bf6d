// Runs and configures the proxy process of a node.
#include "node/proxy_manager.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <functional>

#include "config/frames.hpp"
#include "node/config_tracker.hpp"
#include "node/listeners.hpp"
#include "node/log_rotation.hpp"
#include "node/port_publisher.hpp"
#include "proxy/main.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/node/serving/process.hpp"

namespace skiff::ingress {
namespace {

constexpr Duration kDebounce = 10ms;
constexpr Duration kRetryDelay = 1s;
constexpr Duration kLogCheckPeriod = 60s;
constexpr off_t kMaxLogBytes = 64 * 1024 * 1024;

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

bool is_full_or_gone(const std::string& path) {
  struct stat state {};
  return ::stat(path.c_str(), &state) != 0 || state.st_size > kMaxLogBytes;
}

}  // namespace

struct ProxyManager final : controllers::Controller {
  ProxyManager(Env e, client::Client& client, client::InformerFactory& informers, Options o)
      : env(e),
        options(std::move(o)),
        wakeup(env.executor),
        config(env, client, informers, {options.http_port, options.https_port},
               options.cluster_domain, [this] { wakeup.notify_all(); }),
        process(env, {options.host, kProxyCommand, [this] { request_restart(); },
                      [this](const api::Value& report) { config.report_shortage(report); }}) {
    if (options.node_name.empty()) return;
    publisher.emplace(env, client, informers, options.node_name);
    publisher->on_change([this] {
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
    if (process.inherited() && options.pod != nullptr)
      co_await serving::wait_for_network(env, options.pod);
    co_await config.wait_until_complete(group, [this] { return process.inherited(); });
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
      co_await wait_for_work();
      co_await env.clock->sleep_for(kDebounce);
    }
  }

  TimePoint next_sync() const {
    return needs_restart || reopen_log || check_ports ? TimePoint::min() : config.next_refresh();
  }

  Task<void> wait_for_sync_before(TimePoint time) {
    while (next_sync() >= time) co_await wakeup.wait();
  }

  Task<void> wait_for_work() {
    co_await wait_for_sync_before(TimePoint::max());
    for (TimePoint due = next_sync(); due > env.clock->now(); due = next_sync())
      co_await race(wait_for_sync_before(due), env.clock->sleep_until(due));
  }

  void request_restart() {
    needs_restart = true;
    wakeup.notify_all();
  }

  Task<void> follow_pod() {
    for (;;) {
      co_await options.pod->wait_for_change(&pod);
      pod = options.pod->current();
      request_restart();
    }
  }

  Task<void> wait_for_restart() {
    while (!needs_restart) co_await wakeup.wait();
  }

  // Sends the changes to the proxy, which runs only while there are ports to serve.
  Task<Result<void>> sync_proxy() {
    needs_restart = false;
    if (config.ports().empty()) {
      process.stop(*group);
      proxy_ports.clear();
      reopen_log = false;
      co_return Result<void>{};
    }
    const std::string netns_path = options.pod != nullptr ? options.pod->current().path : "";
    const Result<bool> is_new = co_await process.connect(group, netns_path);
    if (!is_new) throw std::runtime_error(is_new.error().message);
    if (*is_new) {
      reopen_log = true;
      config.forget_sent();
      sent_moved_ports.reset();
    }
    if (reopen_log) SKIFF_CO_CHECK(co_await send_log());
    SKIFF_CO_CHECK(co_await send_moved_ports());
    SKIFF_CO_CHECK(
        co_await config.send_changes([this](ConfigFrame frame) { return send(std::move(frame)); }));
    co_return co_await serve_ports();
  }

  Task<Result<void>> send(ConfigFrame frame, int file = -1) {
    return process.configure(api::encode_record(frame), file);
  }

  // Returns the socket's name.
  Result<std::string> open_port(std::uint16_t port) {
    const std::string name = serving::socket_name(join_host_port(options.address, port));
    // The service proxy would take the port's traffic away, although nothing listens on it.
    const bool may_lose = publisher && (!process.is_open(name) || publisher->yields_ports());
    if (const std::string user = may_lose ? publisher->user_of(port) : ""; !user.empty())
      return Error{Code::unavailable, fmt::format("port {} is in use by {}", port, user)};
    SKIFF_CHECK(process.open(name, [&] { return open_listener(options.address, port); }));
    return name;
  }

  // Ports are opened last, so that the first client finds the complete configuration.
  Task<Result<void>> serve_ports() {
    serving::Process::Sockets sockets;
    std::optional<Error> problem;
    const std::vector<ProxyPort> previous = std::exchange(proxy_ports, {});
    std::set<std::pair<std::uint16_t, bool>> served;
    for (const ProxyPort& port : previous) {
      if (port.error.empty()) served.emplace(port.number, port.tls);
    }
    for (const auto& [port, tls] : config.ports()) {
      proxy_ports.push_back(
          {port, tls, port == options.http_port || port == options.https_port, ""});
      const Result<std::string> name = open_port(port);
      if (!name) {
        problem = name.error();  // the other ports are still served
        proxy_ports.back().error = problem->message;
        continue;
      }
      sockets.emplace(*name, api::encode_record(ListenOptions{port, tls}));
      if (!served.contains({port, tls}))
        log::info("ingress", "serving", {{"port", port}, {"protocol", tls ? "HTTPS" : "HTTP"}});
    }
    SKIFF_CO_CHECK(co_await process.serve(std::move(sockets)));
    if (problem) co_return *problem;
    co_return Result<void>{};
  }

  Task<Result<void>> send_moved_ports() {
    if (!publisher) co_return Result<void>{};
    std::vector<MovedPort> ports = publisher->moved_ports({options.http_port, options.https_port});
    if (ports == sent_moved_ports) co_return Result<void>{};
    SKIFF_CO_CHECK(co_await send(ConfigFrame{.moved_ports = ports}));
    sent_moved_ports = std::move(ports);
    co_return Result<void>{};
  }

  Task<Result<void>> send_log() {
    reopen_log = false;
    Result<UniqueFd> fd = UniqueFd();
    if (!options.log_file.empty())
      fd = co_await env.blocking->run([path = options.log_file] { return open_log(path); });
    if (!fd) {
      log::warn("ingress", "failed to open the ingress access log", {{"error", fd.error()}});
      co_return Result<void>{};
    }
    co_return co_await send(ConfigFrame{.log = true}, fd->get());
  }

  Task<void> watch_log() {
    for (;;) {
      co_await env.clock->sleep_for(kLogCheckPeriod);
      if (proxy_ports.empty()) continue;
      if (!co_await env.blocking->run([path = options.log_file] { return is_full_or_gone(path); }))
        continue;
      reopen_log = true;
      wakeup.notify_all();
    }
  }

  Env env;
  Options options;
  Signal wakeup;
  ConfigTracker config;
  serving::Process process;
  TaskGroup* group = nullptr;
  sys::PodNamespace::State pod;
  bool needs_restart = false;
  bool reopen_log = false;
  bool check_ports = false;
  std::vector<ProxyPort> proxy_ports;
  std::optional<PortPublisher> publisher;
  std::optional<std::vector<MovedPort>> sent_moved_ports;
  std::string logged_error;
};

std::unique_ptr<controllers::Controller> make_proxy_manager(controllers::Context context,
                                                            Options options) {
  return std::make_unique<ProxyManager>(context.env, *context.client, *context.informers,
                                        std::move(options));
}

}  // namespace skiff::ingress
