// The ingress proxy process. The node process starts and configures it (frames.hpp).
#include "proxy/main.hpp"

#include <future>
#include <map>

#include "config/frames.hpp"
#include "proxy/capacity.hpp"
#include "proxy/forward.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory.hpp"
#include "skiff/lib/linux/ingress_user.hpp"
#include "skiff/lib/linux/memory_limit.hpp"
#include "skiff/node/serving/service.hpp"

namespace skiff::ingress {
namespace {

constexpr Duration kGrace = 10s;  // for in-flight requests when a port closes
// For all listeners together. Every client of the proxy is anonymous; see also tunnel_slots().
constexpr std::size_t kMemoryBudgetBytes = 64 * 1024 * 1024;

class Proxy final : public serving::Service {
 public:
  Proxy(Env env, BlockingPool& hashing, BlockingPool& matching, BlockingPool& logging,
        std::size_t tunnels, const serving::Report& report)
      : logging_(logging),
        env_(env),
        tasks_(env_.executor),
        draining_(env_.executor),
        forwarder_(env_, tasks_, hashing, matching, tunnels, report) {}

  void start(TaskGroup& group) override {
    group.spawn("access log", forwarder_.log().run());
    group.spawn("response timeouts", forwarder_.timeouts().run());
  }

  void begin() override {
    next_routes_.clear();
    next_owners_ = {};
    stale_pools_.begin();
    stale_policies_.begin();
    stale_tls_settings_.begin();
  }

  Task<Result<void>> configure(api::Value config, UniqueFd file) override {
    SKIFF_CO_TRY(ConfigFrame frame, api::decode_record<ConfigFrame>(std::exchange(config, {})));
    stale_pools_.record(frame.pools);
    stale_policies_.record(frame.policies);
    stale_tls_settings_.record(frame.tls_settings);
    if (frame.log) forwarder_.log().write_to(file.release(), logging_);
    co_await apply_frame(std::move(frame));
    co_return Result<void>();
  }

  void complete() override {
    forwarder_.backends().update(stale_pools_.take());
    forwarder_.policies().update(stale_policies_.take());
    forwarder_.gateway_tls().update(stale_tls_settings_.take());
  }

  Result<void> listen(const std::string& name, const api::Value& listen_options,
                      UniqueFd socket) override {
    SKIFF_TRY(const ListenOptions at, api::decode_record<ListenOptions>(listen_options));
    http::ServerOptions options;
    options.socket = socket.release();
    options.name = "ingress";
    options.h2c = true;
    options.budget = budget_;
    options.limits.header_bytes = 64 * 1024;
    if (at.tls) options.tls = tls_for(at.port);
    auto server = std::make_unique<http::Server>(env_, forwarder_, std::move(options));
    const Result<void> open = server->listen();
    log_listen_result(at.port, open);
    if (open) listeners_[name] = {at, std::move(server)};
    return {};  // the other ports are still served
  }

  void close(const std::string& name) override {
    auto entry = listeners_.extract(name);
    if (entry) draining_.spawn("closed port", stop(std::move(entry.mapped().server)));
  }

  Task<void> drain() override {
    for (auto& [name, listener] : std::exchange(listeners_, {}))
      draining_.spawn("draining port", drain_and_stop(std::move(listener.server)));
    co_await draining_.join();
    co_await tasks_.cancel_and_join();
    forwarder_.log().flush();
  }

 private:
  struct Listener {
    ListenOptions at;
    std::unique_ptr<http::Server> server;
  };

  Task<void> apply_frame(ConfigFrame v) {
    forwarder_.backends().update(v.pools);
    forwarder_.policies().update(v.policies);
    forwarder_.gateway_tls().update(v.tls_settings);
    if (v.moved_ports) forwarder_.set_moved_ports(std::move(*v.moved_ports));
    if (v.identities) {
      identities_ = std::move(*v.identities);
      certificate_requests_ = std::move(v.certificate_requests);
      certificate_request_port_ = v.certificate_request_port;
      for (auto& [name, listener] : listeners_) {
        http::TlsServerOptions tls = tls_for(listener.at.port);
        // A port without an identity is closed next.
        if (!listener.at.tls || tls.identity.empty()) continue;
        log_listen_result(listener.at.port, listener.server->set_tls(std::move(tls)));
      }
    } else if (!v.owners.hosts.empty()) {
      next_owners_.ports = v.owners.ports;
      next_owners_.hosts.merge(v.owners.hosts);
    } else if (v.routes) {
      std::ranges::move(*v.routes, std::back_inserter(next_routes_));
      if (v.more) co_return;
      co_await forwarder_.routing().set_routes(
          std::exchange(next_routes_, {}), std::move(v.listeners), std::exchange(next_owners_, {}));
    }
  }

  http::TlsServerOptions tls_for(std::uint16_t port) const {
    http::TlsServerOptions tls;
    if (certificate_request_port_ == port) {
      tls.request_certificate_for = certificate_requests_;
    }
    // A Secret has several entries if its uses are not consecutive.
    using Pems = std::pair<std::string_view, std::string_view>;
    std::map<Pems, std::shared_ptr<const http::TlsIdentity>> distinct;
    for (const ServerIdentity& i : identities_) {
      if (std::find(i.ports.begin(), i.ports.end(), port) == i.ports.end()) continue;
      auto& identity = distinct[{i.certificate_pem, i.key_pem}];
      if (!identity) identity = std::make_shared<http::TlsIdentity>(i.certificate_pem, i.key_pem);
      for (const std::string& name : i.names) {
        if (name.empty()) {
          tls.identity = *identity;
        } else {
          tls.by_name.emplace(name, identity);
        }
      }
    }
    return tls;
  }

  static Task<void> stop(std::unique_ptr<http::Server> server) { co_await server->stop(kGrace); }

  Task<void> drain_and_stop(std::unique_ptr<http::Server> server) {
    co_await race(server->drain(), env_.clock->sleep_for(serving::kDrainTime));
    co_await server->stop(kGrace);
  }

  static void log_listen_result(std::uint16_t port, const Result<void>& result) {
    if (result) return;
    log::error("ingress", "failed to serve ingress port",
               {{"port", port}, {"error", result.error()}});
  }

  BlockingPool& logging_;
  Env env_;
  TaskGroup tasks_;
  TaskGroup draining_;  // closed ports that are finishing their requests
  Forwarder forwarder_;
  std::shared_ptr<http::MemoryBudget> budget_ = http::make_memory_budget(kMemoryBudgetBytes);
  std::vector<Route> next_routes_;
  HostOwners next_owners_;
  std::vector<ServerIdentity> identities_;
  CertificateRequests certificate_requests_;
  std::uint16_t certificate_request_port_ = 0;
  serving::StaleEntries<Pool> stale_pools_;
  serving::StaleEntries<PolicySource> stale_policies_;
  serving::StaleEntries<TlsSettings> stale_tls_settings_;
  std::map<std::string, Listener> listeners_;  // by the name of the socket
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
  const auto make = [&](Env env, const serving::Report& report) {
    return std::make_unique<Proxy>(env, *hashing, *matching, *logging, tunnels, report);
  };
  return serving::run({sys::kIngressProxyUid, start_threads, make});
}

}  // namespace skiff::ingress
