#include "userspace/userspace_proxy.hpp"

#include <fmt/format.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/relay.hpp"
#include "userspace/service_namespace.hpp"
#include "userspace/udp.hpp"

namespace skiff::proxy {
namespace {

constexpr int kAttempts = 3;
constexpr Duration kConnectTimeout = 5s, kAcceptRetryDelay = 100ms;
constexpr Duration kLinkTimeout = 3s, kLinkDelay = 2ms;

// How many connections may be relayed. Each has two buffers and two file descriptors.
std::size_t connection_capacity() {
  constexpr std::size_t kConnectionBytes = 40 * 1024;
  const auto descriptors = static_cast<std::size_t>(::sysconf(_SC_OPEN_MAX));
  return std::min(memory_share(Use::userspace_connections) / kConnectionBytes, descriptors / 4);
}

// Accessed only from the blocking pool, by one thread at a time.
struct KernelState {
  std::unique_ptr<ServiceNamespace> netns;
  std::string failure;  // why `netns` is null
};

struct OpenRequest {
  FrontendKey key;
  bool on_host = false;  // otherwise in the Service namespace
  std::vector<sock_filter> filter;
  Result<int> socket = 0;
};

// Sets up both IP families, because a Service may get an address of either later.
Result<void> ensure_namespace(KernelState& kernel_state) {
  if (kernel_state.netns) {
    const std::string change = kernel_state.netns->drift();
    if (change.empty()) return {};
    SKIFF_CHECK(kernel_state.netns->reconnect());
    log::warn("proxy", "restored the link to Service IPs, which was changed externally",
              {{"change", change}});
    return {};
  }
  auto created = ServiceNamespace::make(true, true);
  if (!created) created = ServiceNamespace::make(true, false);  // a machine without IPv6
  if (!created) return created.error();
  kernel_state.netns = std::move(*created);
  return {};
}

void open_all(const KernelState& kernel_state, std::vector<OpenRequest>& requests) {
  const auto open = [&requests](bool on_host) {
    for (OpenRequest& o : requests) {
      if (o.on_host == on_host) o.socket = open_frontend(o.key, o.filter);
    }
    return Result<void>();
  };
  (void)open(true);
  const Result<void> entered = kernel_state.netns ? netlink::in_netns(kernel_state.netns->path(),
                                                                      [&] { return open(false); })
                                                  : unavailable(kernel_state.failure);
  if (entered) return;
  for (OpenRequest& o : requests) {
    if (!o.on_host) o.socket = entered.error();
  }
}

std::string text_of(const FrontendKey& key) {
  const std::string address = key.address ? key.address->to_string() + " " : "";
  return fmt::format("{}{} {}", address, name_of(key.protocol), key.port);
}

}  // namespace

struct UserspaceProxy::State {
  // An open frontend.
  struct Listener {
    std::shared_ptr<Descriptor> socket;
    bool on_host = false;
    Frontend rules;
  };
  using ListenerPtr = std::shared_ptr<Listener>;

  State(Env e, netlink::Ranges cluster) : env(e), tasks(e.executor), selector(e), udp(e, tasks) {
    local_sources.cluster = std::move(cluster);
    local_sources.node = ServiceNamespace::node();
  }

  Env env;
  TaskGroup tasks;
  EndpointSelector selector;
  UdpProxy udp;
  Shares connections{connection_capacity(), Shares::WhenLargest::refuse};  // by client address
  LocalSources local_sources;
  std::shared_ptr<KernelState> kernel_state = std::make_shared<KernelState>();
  std::set<IpAddress> own;  // the node's addresses
  std::map<FrontendKey, ListenerPtr> listeners;
  std::map<Target, TaskGroup> relays_by_endpoint;  // the relays of frontends with `closes_removed`
  std::map<FrontendKey, std::string> error_messages;
  std::string failure;
  bool link_ready = false;  // packets pass between the node and the services' namespace

  bool is_local_source(const IpAddress& client) const {
    return client.loopback() || own.contains(client) || local_sources.cluster.contains(client) ||
           local_sources.node.contains(client);
  }
  std::optional<Target> choose(const Listener& listener, const IpAddress& client) {
    const Frontend& frontend = listener.rules;
    const Pool& pool = is_local_source(client) ? frontend.inside : frontend.outside;
    return selector.choose(pool, frontend.affinity_seconds, client);
  }

  void close(const FrontendKey& key);
  void change(const FrontendKey& key, Listener& listener, Frontend frontend);
  void install(OpenRequest& request, Frontend frontend);
  void report_error(const FrontendKey& key, const std::string& reason);
  Task<void> sync_service_addresses(std::set<IpAddress> addresses, std::set<IpAddress> other_nodes);
  Task<void> accept(ListenerPtr listener);
  Task<void> relay_client(ListenerPtr listener, int fd);
  Task<bool> connect(TcpSocket* socket, Target target);
};

void UserspaceProxy::State::close(const FrontendKey& key) {
  const auto it = listeners.find(key);
  if (it == listeners.end()) return;
  udp.close_stale_flows(it->second->socket.get(), {});
  it->second->socket->close();
  listeners.erase(it);
}

void UserspaceProxy::State::change(const FrontendKey& key, Listener& listener, Frontend frontend) {
  if (listener.rules == frontend) return;
  const Result<void> filtered = set_filter(listener.socket->native_handle(),
                                           frontend_filter(frontend, key.v6, local_sources));
  if (!filtered) return report_error(key, filtered.error().message);
  if (key.protocol == Protocol::udp) {
    std::set<Target> live(frontend.inside.targets.begin(), frontend.inside.targets.end());
    live.insert(frontend.outside.targets.begin(), frontend.outside.targets.end());
    udp.close_stale_flows(listener.socket.get(), live);
  }
  if (frontend.closes_removed) {
    for (auto& [target, relays] : relays_by_endpoint) {
      if (std::ranges::count(frontend.inside.targets, target) > 0) continue;
      relays.cancel();
      relays.reopen();  // the endpoint may return
    }
  }
  listener.rules = std::move(frontend);
}

void UserspaceProxy::State::report_error(const FrontendKey& key, const std::string& reason) {
  if (std::exchange(error_messages[key], reason) == reason) return;
  log::warn("proxy", "failed to open Service port", {{"port", text_of(key)}, {"error", reason}});
}

void UserspaceProxy::State::install(OpenRequest& request, Frontend frontend) {
  const FrontendKey& key = request.key;
  if (!request.socket) {
    // A missing namespace is reported once, not per frontend.
    if (request.on_host || failure.empty()) report_error(key, request.socket.error().message);
    return;
  }
  error_messages.erase(key);
  auto socket = std::make_shared<Descriptor>(env.executor, *request.socket);
  auto listener =
      std::make_shared<Listener>(Listener{socket, request.on_host, std::move(frontend)});
  listeners.emplace(key, listener);
  if (key.protocol == Protocol::tcp) {
    tasks.spawn("Service frontend", accept(listener));
  } else {
    UdpProxy::Choose choose_endpoint = [this, listener](const IpAddress& client) {
      return choose(*listener, client);
    };
    tasks.spawn("Service frontend", udp.serve(socket, std::move(choose_endpoint)));
  }
}

Task<void> UserspaceProxy::State::accept(ListenerPtr listener) {
  const std::shared_ptr<Descriptor> frontend = listener->socket;
  boost::system::error_code ec;
  while (frontend->is_open()) {
    co_await frontend->async_wait(Descriptor::wait_read, error_into(ec));
    if (ec) co_return;
    const int fd =
        ::accept4(frontend->native_handle(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd >= 0) {
      tasks.spawn("client of a service", relay_client(listener, fd));
    } else if (errno != EAGAIN && errno != ECONNABORTED) {
      co_await env.clock->sleep_for(kAcceptRetryDelay);  // out of descriptors or memory
    }
  }
}

Task<bool> UserspaceProxy::State::connect(TcpSocket* socket, Target target) {
  const SocketAddress to = socket_address(target);
  const asio::ip::tcp::endpoint destination(to.address(), to.port());
  boost::system::error_code ec;
  co_await socket->async_connect(destination, error_into(ec));
  co_return !ec;
}

Task<void> UserspaceProxy::State::relay_client(ListenerPtr listener, int fd) {
  // The address family does not matter for reads and writes.
  TcpSocket client(env.executor, asio::ip::tcp::v4(), fd);
  SocketAddress peer;
  auto size = static_cast<socklen_t>(peer.capacity());
  if (::getpeername(fd, peer.data(), &size) != 0) co_return;
  peer.resize(size);
  const IpAddress from = target_of(peer).address;
  Shares::Lease lease = connections.acquire(from.to_string());
  for (int i = 0; i < kAttempts && lease; ++i) {
    const std::optional<Target> target = choose(*listener, from);
    if (!target) break;
    TcpSocket endpoint(env.executor);
    const auto reached =
        co_await race_for(connect(&endpoint, *target), env.clock->sleep_for(kConnectTimeout));
    if (!lease) break;
    if (reached && *reached) {
      TaskGroup& group = listener->rules.closes_removed
                             ? relays_by_endpoint.try_emplace(*target, env.executor).first->second
                             : tasks;
      relay(group, std::move(client), std::move(endpoint), std::move(lease));
      co_return;
    }
    selector.forget(listener->rules.inside, from);
    selector.forget(listener->rules.outside, from);
  }
  boost::system::error_code ignored;
  client.set_option(asio::socket_base::linger(true, 0), ignored);  // closes with a reset
}

// Assigns the virtual IPs in the Service network namespace.
Task<void> UserspaceProxy::State::sync_service_addresses(std::set<IpAddress> addresses,
                                                         std::set<IpAddress> other_nodes) {
  auto found = co_await env.blocking->run(&netlink::local_addresses);
  if (found) own = std::move(*found);
  std::erase_if(addresses, [&](const IpAddress& a) {
    return a.loopback() || own.contains(a) || other_nodes.contains(a);
  });
  auto work = [kernel_state = kernel_state, addresses = std::move(addresses)] {
    Result<void> done = ensure_namespace(*kernel_state);
    if (done) done = kernel_state->netns->set_addresses(addresses);
    kernel_state->failure = done ? "" : done.error().message;
    return done;
  };
  const Result<void> assigned = co_await env.blocking->run(std::move(work));
  auto link_running = [kernel_state = kernel_state] {
    return kernel_state->netns && kernel_state->netns->link_running();
  };
  for (Duration waited{}; assigned && !link_ready && waited < kLinkTimeout; waited += kLinkDelay) {
    link_ready = co_await env.blocking->run(link_running);
    if (!link_ready) co_await env.clock->sleep_for(kLinkDelay);
  }
  const std::string error_message = assigned ? "" : assigned.error().message;
  if (!assigned && error_message != failure) {
    log::error("proxy", "failed to set up Service IPs; only NodePorts work on this node",
               {{"error", assigned.error()}});
  }
  failure = error_message;
}

UserspaceProxy::UserspaceProxy(Env env, netlink::Ranges cluster)
    : state_(std::make_unique<State>(env, std::move(cluster))) {}
UserspaceProxy::~UserspaceProxy() = default;

Task<void> UserspaceProxy::sync(Frontends wanted, std::set<IpAddress> other_nodes) {
  State& s = *state_;
  co_await s.sync_service_addresses(std::move(wanted.addresses), other_nodes);
  const auto on_host = [&s](const FrontendKey& key) {
    return !key.address || key.address->loopback() || s.own.contains(*key.address);
  };
  std::vector<FrontendKey> obsolete;
  for (const auto& [key, listener] : s.listeners) {
    if (!wanted.open.contains(key) || listener->on_host != on_host(key)) obsolete.push_back(key);
  }
  for (const FrontendKey& key : obsolete) s.close(key);
  std::vector<OpenRequest> requests;
  for (auto& [key, frontend] : wanted.open) {
    const auto known = s.listeners.find(key);
    if (known != s.listeners.end()) {
      s.change(key, *known->second, std::move(frontend));
    } else if (!key.address || !other_nodes.contains(*key.address) || on_host(key)) {
      requests.push_back(
          {key, on_host(key), frontend_filter(frontend, key.v6, s.local_sources), 0});
    }
  }
  if (requests.empty()) co_return;
  std::vector<OpenRequest> opened = co_await s.env.blocking->run(
      [kernel_state = s.kernel_state, requests = std::move(requests)]() mutable {
        open_all(*kernel_state, requests);
        return std::move(requests);
      });
  for (OpenRequest& o : opened) s.install(o, std::move(wanted.open.at(o.key)));
}

Task<void> UserspaceProxy::stop() {
  State& s = *state_;
  while (!s.listeners.empty()) s.close(FrontendKey(s.listeners.begin()->first));
  co_await s.tasks.cancel_and_join();
  for (auto& entry : s.relays_by_endpoint) {
    co_await entry.second.cancel_and_join();
  }
  co_await s.env.blocking->run([kernel_state = s.kernel_state] { kernel_state->netns.reset(); });
}

}  // namespace skiff::proxy
