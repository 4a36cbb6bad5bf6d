// The ingress proxy process. The node process starts and configures it (frames.hpp), and it exits
// with that process.
#include "proxy/main.hpp"

#include <unistd.h>

#include <boost/asio/io_context.hpp>
#include <cstdio>
#include <future>
#include <map>

#include "config/frames.hpp"
#include "proxy/capacity.hpp"
#include "proxy/forward.hpp"
#include "proxy/sandbox.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/linux/memory_limit.hpp"

namespace skiff::ingress {
namespace {

constexpr Duration kGrace = 10s;  // for in-flight requests when a port closes
// For all listeners together. Every client of the proxy is anonymous; see also tunnel_slots().
constexpr std::size_t kMemoryBudgetBytes = 64 * 1024 * 1024;

class Proxy {
 public:
  Proxy(asio::io_context& io, BlockingPool& hashing, BlockingPool& matching, BlockingPool& logging,
        std::size_t tunnels)
      // No threads: only the access log has to wait for a disk.
      : blocking_(0),
        logging_(logging),
        env_{io.get_executor(), &clock_, &random_, &metrics_, &blocking_},
        node_(env_.executor, STDIN_FILENO),
        tasks_(env_.executor),
        draining_(env_.executor),
        forwarder_(env_, tasks_, hashing, matching, tunnels) {}

  Task<void> run() {
    tasks_.spawn("access log", forwarder_.log().run());
    tasks_.spawn("response timeouts", forwarder_.timeouts().run());
    for (;;) {
      auto frame = co_await node_.receive();
      if (!frame && frame.error().code != Code::unavailable)
        log::error("ingress", "failed to read the configuration", {{"error", frame.error()}});
      if (!frame) break;
      co_await apply_frame(std::move(*frame));
    }
    while (!listeners_.empty()) close_port(listeners_.begin()->first);
    co_await draining_.join();
    co_await tasks_.cancel_and_join();
    forwarder_.log().flush();
  }

 private:
  struct Listener {
    bool tls = false;
    std::unique_ptr<http::Server> server;
  };

  Task<void> apply_frame(FrameSocket::Frame frame) {
    ConfigFrame& v = frame.value;
    forwarder_.backends().update(v.pools);
    forwarder_.policies().update(v.policies);
    forwarder_.gateway_tls().update(v.tls_settings);
    if (v.identities) {
      identities_ = std::move(*v.identities);
      certificate_requests_ = std::move(v.certificate_requests);
      for (auto& [port, listener] : listeners_) {
        http::TlsServerOptions tls = tls_for(port);
        if (!listener.tls || tls.identity.empty()) continue;  // a port without one is closed next
        log_listen_result(port, listener.server->set_tls(std::move(tls)));
      }
    } else if (!v.owners.hosts.empty()) {
      next_owners_.ports = v.owners.ports;
      next_owners_.hosts.merge(v.owners.hosts);
      co_await yield();
    } else if (v.routes) {
      std::ranges::move(*v.routes, std::back_inserter(next_routes_));
      Task<void> next = v.more ? yield()  // receiving does not have to suspend
                               : forwarder_.routing().set_routes(std::exchange(next_routes_, {}),
                                                                 std::move(v.listeners),
                                                                 std::exchange(next_owners_, {}));
      co_await std::move(next);
    } else if (v.listen) {
      listen(*v.listen, v.tls, frame.fd);
    } else if (v.close) {
      close_port(*v.close);
    } else if (v.log) {
      forwarder_.log().write_to(frame.fd, logging_);
    }
  }

  http::TlsServerOptions tls_for(std::uint16_t port) const {
    http::TlsServerOptions tls;
    tls.request_certificate_for = certificate_requests_;
    for (const ServerIdentity& i : identities_) {
      if (std::find(i.ports.begin(), i.ports.end(), port) == i.ports.end()) continue;
      const http::TlsIdentity identity{i.certificate_pem, i.key_pem};
      for (const std::string& name : i.names) {
        if (name.empty()) {
          tls.identity = identity;
        } else {
          tls.by_name.emplace(name, identity);
        }
      }
    }
    return tls;
  }

  void listen(std::uint16_t port, bool tls, int fd) {
    http::ServerOptions options;
    options.socket = fd;
    options.name = "ingress";
    options.h2c = true;
    options.budget = budget_;
    options.limits.header_bytes = 64 * 1024;
    if (tls) options.tls = tls_for(port);
    auto server = std::make_unique<http::Server>(env_, forwarder_, std::move(options));
    const Result<void> open = server->listen();
    log_listen_result(port, open);
    if (open) listeners_[port] = {tls, std::move(server)};
  }

  void close_port(std::uint16_t port) {
    auto entry = listeners_.extract(port);
    if (entry) draining_.spawn("closed port", drain(std::move(entry.mapped().server)));
  }

  static Task<void> drain(std::unique_ptr<http::Server> server) { co_await server->stop(kGrace); }

  static void log_listen_result(std::uint16_t port, const Result<void>& result) {
    if (result) return;
    log::error("ingress", "failed to serve ingress port",
               {{"port", port}, {"error", result.error()}});
  }

  RealClock clock_;
  SystemRandom random_;
  metrics::Registry metrics_;
  BlockingPool blocking_;
  BlockingPool& logging_;
  Env env_;
  FrameSocket node_;
  TaskGroup tasks_;
  TaskGroup draining_;  // closed ports that are finishing their requests
  Forwarder forwarder_;
  std::shared_ptr<http::MemoryBudget> budget_ = http::make_memory_budget(kMemoryBudgetBytes);
  std::vector<Route> next_routes_;
  HostOwners next_owners_;
  std::vector<ServerIdentity> identities_;
  CertificateRequests certificate_requests_;
  std::map<std::uint16_t, Listener> listeners_;
};

// A thread that is still starting makes system calls that the seccomp filter would refuse.
void start_thread(std::optional<BlockingPool>& pool) {
  const auto started = std::make_shared<std::promise<void>>();
  const std::future<void> running = started->get_future();
  pool.emplace(1).post([started] { started->set_value(); });
  running.wait();
}

}  // namespace

int proxy_main() {
  // The sandbox allows no files to be opened, so the limit is read once.
  MemoryMonitor memory([limit = sys::MemoryLimitReader()()] { return limit; });
  const std::size_t tunnels = tunnel_slots();
  // For passwords, regular expressions and the access log.
  std::optional<BlockingPool> hashing, matching, logging;
  const auto start_threads = [&] {
    start_thread(hashing);
    start_thread(matching);
    start_thread(logging);
  };
  if (const auto sandboxed = enter_sandbox(start_threads); !sandboxed) {
    log::error("ingress", "failed to sandbox the ingress proxy; exiting",
               {{"error", sandboxed.error()}});
    return 1;
  }
  asio::io_context io(1);
  Proxy proxy(io, *hashing, *matching, *logging, tunnels);
  run_to_completion(io, proxy.run());
  return 0;
}

}  // namespace skiff::ingress
