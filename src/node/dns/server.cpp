// The DNS server's sockets. Datagrams are received and sent in batches of up to 32 per system call.
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/udp.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/write.hpp>
#include <set>

#include "port_redirect.hpp"
#include "resolver.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/wellknown/upstream_nodes.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/shares.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::dns {

// Tracks whether the cluster has nodes with upstream's kubelet, whose pods query the servers' DNS
// over the nodes' network, and who may send such queries. Use only on the node's strand.
class UpstreamKubeletNodes {
 public:
  // `own_name` is the name of this node. *this must outlive the informer's task.
  UpstreamKubeletNodes(Executor executor, client::TypedInformer<api::corev1::Node> nodes,
                       std::string own_name, netlink::Ranges cluster_cidr)
      : nodes_(nodes),
        own_name_(std::move(own_name)),
        cluster_cidr_(std::move(cluster_cidr)),
        changed_(executor) {
    nodes_.add_handler([this](const auto& before, const auto& now) { update(*before, *now); });
  }
  UpstreamKubeletNodes(const UpstreamKubeletNodes&) = delete;
  UpstreamKubeletNodes& operator=(const UpstreamKubeletNodes&) = delete;

  // The addresses on which this node should listen: none unless it is a server and the cluster has
  // such nodes.
  std::vector<netlink::IpAddress> listen_addresses() const {
    std::vector<netlink::IpAddress> out;
    if (names_.empty()) return out;
    for (const std::string& text : wellknown::cluster_dns_addresses(*nodes_.get("", own_name_))) {
      if (const auto address = netlink::IpAddress::parse(text)) out.push_back(*address);
    }
    return out;
  }
  // Returns when listen_addresses() may have changed.
  Task<void> changed() { return changed_.wait(); }
  // True for pods and nodes, while the cluster has such nodes. To answer anyone else would reveal
  // the cluster's names, and make this an open resolver.
  bool admits(const netlink::IpAddress& client) const {
    return !names_.empty() && (cluster_cidr_.contains(client) || node_addresses_.contains(client));
  }

 private:
  void update(api::corev1::Node before, api::corev1::Node now) {
    if (before.status().addresses() != now.status().addresses()) {
      for (const api::corev1::NodeAddress entry : before.status().addresses()) {
        const auto address = netlink::IpAddress::parse(entry.address());
        const auto at = address ? node_addresses_.find(*address) : node_addresses_.end();
        if (at != node_addresses_.end()) node_addresses_.erase(at);
      }
      for (const api::corev1::NodeAddress entry : now.status().addresses()) {
        if (const auto address = netlink::IpAddress::parse(entry.address()))
          node_addresses_.insert(*address);
      }
    }
    if (wellknown::runs_upstream_kubelet(before)) names_.erase(before.name());
    if (wellknown::runs_upstream_kubelet(now)) names_.insert(now.name());
    if (!names_.empty()) changed_.notify_all();
  }

  client::TypedInformer<api::corev1::Node> nodes_;
  std::string own_name_;
  netlink::Ranges cluster_cidr_;
  std::set<std::string> names_;  // of the nodes with upstream's kubelet
  std::multiset<netlink::IpAddress> node_addresses_;
  Signal changed_;
};

namespace {

using boost::system::error_code;
using Descriptor = asio::posix::stream_descriptor;

constexpr std::size_t kBatchSize = 32;
constexpr std::size_t kMaxQueryBytes = 1280;
constexpr std::size_t kMaxForwardedQueries = 1000;  // queries that wait for upstream nameservers
constexpr std::size_t kMaxStreams = 500;            // TCP connections
constexpr Duration kIdleTimeout = 10s;              // TCP idle timeout

using SocketAddress = asio::ip::udp::endpoint;  // also used for TCP

netlink::IpAddress ip_of(const SocketAddress& peer) {
  const asio::ip::address ip = peer.address();
  if (ip.is_v4()) return netlink::IpAddress::v4(ip.to_v4().to_uint());
  return {true, ip.to_v6().to_bytes()};
}

Result<int> open_port(const netlink::IpAddress& address, std::uint16_t port, int kind) {
  const SocketAddress a(address_of({address}), port);
  const int fd = ::socket(a.protocol().family(), kind | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return errno_error(errno, "failed to open a socket for DNS");
  const int on = 1;
  if (kind == SOCK_STREAM) ::setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (address.v6) ::setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof on);
  const bool open =
      ::bind(fd, a.data(), a.size()) == 0 && (kind == SOCK_DGRAM || ::listen(fd, 128) == 0);
  if (open) return fd;
  const int error_number = errno;
  ::close(fd);
  const std::string where = fmt::format("{} port {}", address.to_string(), port);
  if (error_number == EADDRINUSE) {
    return Error{Code::conflict, where + " is in use: another DNS server runs on this machine"};
  }
  return errno_error(error_number, "failed to listen on " + where);
}

// Assigns the address to lo. Returns true if it was missing.
Result<bool> assign_address(const netlink::IpAddress& address) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto lo, route.link("lo"));
  const netlink::Prefix wanted = host_prefix(address);
  SKIFF_TRY(const auto present, route.addresses(lo.index));
  if (std::ranges::find(present, wanted) != present.end()) return false;
  sys::record_host_change({sys::HostChange::Kind::loopback_address, wanted.to_string()});
  SKIFF_CHECK(route.add_address(lo.index, wanted));
  return true;
}

// A batch of datagrams and the addresses of their peers.
struct DatagramBatch {
  DatagramBatch() {
    for (std::size_t i = 0; i < kBatchSize; ++i) {
      headers[i].msg_hdr.msg_name = peers[i].data();
      headers[i].msg_hdr.msg_iov = &buffers[i];
      headers[i].msg_hdr.msg_iovlen = 1;
    }
  }

  std::array<SocketAddress, kBatchSize> peers{};
  std::array<iovec, kBatchSize> buffers{};
  std::array<mmsghdr, kBatchSize> headers{};
};

struct QueryBatch : DatagramBatch {
  QueryBatch() {
    for (std::size_t i = 0; i < kBatchSize; ++i) buffers[i] = {bytes[i].data(), bytes[i].size()};
  }
  // Returns the number of datagrams received; 0 if none are pending.
  std::size_t receive(int fd) {
    for (auto& h : headers) h.msg_hdr.msg_namelen = peers[0].capacity();
    const int n = ::recvmmsg(fd, headers.data(), kBatchSize, MSG_DONTWAIT, nullptr);
    return n < 0 ? 0 : static_cast<std::size_t>(n);
  }
  std::string_view packet(std::size_t i) const { return {bytes[i].data(), headers[i].msg_len}; }

  std::array<std::array<char, kMaxQueryBytes>, kBatchSize> bytes;
};

// Datagrams are dropped if the socket buffer is full.
struct ReplyBatch : DatagramBatch {
  void add(const SocketAddress& to, std::string packet) {
    packets[count] = std::move(packet);
    peers[count] = to;
    buffers[count] = {packets[count].data(), packets[count].size()};
    headers[count].msg_hdr.msg_namelen = to.size();
    ++count;
  }
  void send(int fd) {
    std::size_t sent = 0;
    while (sent < count) {
      const int n =
          ::sendmmsg(fd, headers.data() + sent, static_cast<unsigned>(count - sent), MSG_DONTWAIT);
      // Skip a datagram that fails, so that the others are still sent.
      sent += n > 0 ? static_cast<std::size_t>(n) : 1;
    }
    count = 0;
  }

  std::size_t count = 0;
  std::array<std::string, kBatchSize> packets;
};

std::size_t datagram_limit(const Message& query) {
  constexpr std::uint16_t kMaxSizeWithoutEdns = 512;
  return query.edns ? std::clamp(query.edns->payload, kMaxSizeWithoutEdns, kEdnsUdpSize)
                    : kMaxSizeWithoutEdns;
}

Message server_failure(const Message& query) {
  Message reply = reply_to(query);
  reply.rcode = Rcode::server_failure;
  return reply;
}

// Builds the reply to a malformed query. Returns "" for responses, which must never be answered.
std::string error_reply(std::string_view packet) {
  if (packet.size() < kHeaderSize || (static_cast<unsigned char>(packet[2]) & 0x80U) != 0)
    return "";
  std::string reply(packet.substr(0, kHeaderSize));
  const unsigned opcode = static_cast<unsigned char>(packet[2]) >> 3U & 0xfU;
  const Rcode rcode = opcode == 0 ? Rcode::format_error : Rcode::not_implemented;
  reply[2] = static_cast<char>(static_cast<unsigned char>(packet[2]) | 0x80U);
  reply[3] = static_cast<char>(rcode);
  std::fill(reply.begin() + 4, reply.end(), '\0');  // no question and no records
  return reply;
}

}  // namespace

struct Server::State {
  State(Env e, client::InformerFactory& informers, Options o)
      : env(e),
        options(std::move(o)),
        domain(name_from_text(options.domain)),
        zone(informers, domain ? *domain : Name(1, '\0'), options),
        upstream(env, options.addresses, options.resolv_conf),
        resolver(env, zone, upstream),
        nodes(informers),
        upstream_kubelet_nodes(env.executor, nodes, options.node_name, options.cluster_cidr) {
    resolver.set_hosts([this](const Name& name) { return host_addresses(name); });
    using api::corev1::ConfigMap;
    const client::TypedInformer<ConfigMap> config(
        informers.get(client::ref_of<ConfigMap>().in("kube-system"),
                      client::ListOptions{.field_selector = "metadata.name=kube-dns"}));
    config.add_handler([this](const auto&, const api::Ptr<ConfigMap>& now) { configure(*now); });
    if (env.metrics == nullptr) return;
    requests = &env.metrics->counter("coredns_dns_requests_total", "Counter of DNS requests made.");
  }

  Env env;
  Options options;
  Result<Name> domain;
  Zone zone;
  Upstream upstream;
  Resolver resolver;
  client::TypedInformer<api::corev1::Node> nodes;
  UpstreamKubeletNodes upstream_kubelet_nodes;
  // Forwarded queries keep their port open, because the DNS pod can go away before they finish.
  struct Port : std::enable_shared_from_this<Port> {
    explicit Port(const Executor& executor) : datagrams(executor), listener(executor) {}
    Descriptor datagrams, listener;
    std::optional<PortRedirect> redirect;  // unless nftables is unavailable
    bool on_node_address = false;          // reachable from outside the cluster
  };
  std::vector<std::shared_ptr<Port>> ports;  // one per address
  TaskGroup* tasks = nullptr;
  // By client address. A server may close idle connections (RFC 7766 section 6.2.3).
  Shares forwarded_queries{kMaxForwardedQueries, Shares::WhenLargest::refuse};
  Shares streams{kMaxStreams, Shares::WhenLargest::replace_oldest};
  metrics::Counter* requests = nullptr;

  void configure(api::corev1::ConfigMap config) {
    std::string problem;
    upstream.configure(Settings::parse(config.data(), &problem));
    if (problem.empty()) return;
    log::warn("dns", "invalid entry in ConfigMap kube-system/kube-dns", {{"error", problem}});
  }

  std::vector<netlink::IpAddress> host_addresses(const Name& name) const {
    if (const auto* found = upstream.settings().host(name)) return *found;
    // Nodes choose their own names, so one with dots could take over an external name.
    const std::vector<std::string_view> labels = labels_of(name);
    std::vector<netlink::IpAddress> addresses;
    if (labels.size() != 1) return addresses;
    const auto node = nodes.get("", std::string(labels.front()));
    for (const auto entry : node->status().addresses()) {
      if (entry.type() != "InternalIP") continue;
      if (const auto a = netlink::IpAddress::parse(entry.address())) addresses.push_back(*a);
    }
    return addresses;
  }

  Result<std::shared_ptr<Port>> make_port(const netlink::IpAddress& address,
                                          std::uint16_t number) const {
    auto port = std::make_shared<Port>(env.executor);
    SKIFF_TRY(const int datagrams, open_port(address, number, SOCK_DGRAM));
    port->datagrams.assign(datagrams);
    SKIFF_TRY(const int listener, open_port(address, number, SOCK_STREAM));
    port->listener.assign(listener);
    return port;
  }

  Result<void> open(const netlink::IpAddress& address, std::uint16_t number) {
    SKIFF_TRY(auto port, make_port(address, number));
    ports.push_back(std::move(port));
    return {};
  }

  Task<void> watch_addresses();
  bool admits(const Port& port, const SocketAddress& peer) const {
    return !port.on_node_address || upstream_kubelet_nodes.admits(ip_of(peer));
  }
  void serve(Port& port) {
    tasks->spawn("DNS over UDP", serve_datagrams(&port));
    tasks->spawn("DNS over TCP", accept(&port));
  }
  Task<void> listen_for_upstream_kubelet_nodes();
  Task<void> follow_pod(PortRedirect* redirect);
  Task<void> serve_in_pod(PortRedirect* redirect, const sys::PodNamespace::State* pod);
  Task<void> serve_datagrams(Port* port);
  Task<void> accept(Port* port);
  Task<void> serve_stream(asio::ip::tcp::socket socket, Shares::Lease lease) {
    co_await race(answer_queries(&socket, &lease), lease.revoked());
  }
  Task<void> answer_queries(asio::ip::tcp::socket* socket, Shares::Lease* lease);
  Task<void> forward_query(Message query, SocketAddress to, std::shared_ptr<Port> port,
                           Shares::Lease lease);
  void handle_datagram(std::string_view packet, const SocketAddress& from, Port& port,
                       ReplyBatch& replies);
};

Task<void> Server::State::watch_addresses() {
  const auto monitor = netlink::RouteMonitor::open(env.executor);
  if (!monitor) {
    log::warn("dns", "failed to watch for address changes", {{"error", monitor.error()}});
    co_return;
  }
  for (;;) {
    co_await (*monitor)->next();
    co_await env.clock->sleep_for(1s);
    for (const netlink::IpAddress& address : options.addresses) {
      const Result<bool> added =
          co_await env.blocking->run([address] { return assign_address(address); });
      if (!added) {
        log::warn("dns", "failed to restore the DNS server's address", {{"error", added.error()}});
      } else if (*added) {
        log::warn("dns", "restored the DNS server's address, which was removed externally",
                  {{"address", address.to_string()}});
      }
    }
  }
}

Task<void> Server::State::listen_for_upstream_kubelet_nodes() {
  constexpr Duration kRetryDelay = 30s;
  for (std::set<netlink::IpAddress> listening;;) {
    bool failed = false;
    for (const netlink::IpAddress& address : upstream_kubelet_nodes.listen_addresses()) {
      if (listening.contains(address)) continue;
      if (const Result<void> opened = open(address, wellknown::kClusterDnsHostPort); !opened) {
        log::error("dns", "failed to serve the nodes that run upstream's kubelet",
                   {{"error", opened.error()}});
        failed = true;
        continue;
      }
      listening.insert(address);
      ports.back()->on_node_address = true;
      serve(*ports.back());
    }
    if (failed) {
      co_await env.clock->sleep_for(kRetryDelay);
    } else {
      co_await upstream_kubelet_nodes.changed();
    }
  }
}

Task<void> Server::State::follow_pod(PortRedirect* redirect) {
  for (;;) {
    const sys::PodNamespace::State pod = options.pod->current();
    co_await race(serve_in_pod(redirect, &pod), options.pod->wait_for_change(&pod));
  }
}

// Returns only after a failure, for a retry. Without the pod, queries are answered on the host.
Task<void> Server::State::serve_in_pod(PortRedirect* redirect,
                                       const sys::PodNamespace::State* pod) {
  constexpr Duration kPodRetryDelay = 5s;
  const auto address =
      std::ranges::find(pod->addresses, redirect->address().v6, &netlink::IpAddress::v6);
  std::shared_ptr<Port> port;
  Result<void> opened;
  if (address != pod->addresses.end()) {
    opened = netlink::in_netns(pod->path, [&]() -> Result<void> {
      SKIFF_TRY(port, make_port(*address, options.port));
      return {};
    });
  }
  redirect->set_pod(port ? std::optional(*address) : std::nullopt);
  const Result<void> installed = co_await env.blocking->run([redirect]() -> Result<void> {
    SKIFF_CHECK(redirect->install());
    return redirect->delete_stale_flows();
  });
  if (!opened || !installed) {
    log::warn("dns", "failed to serve in the DNS pod, so NetworkPolicies cannot select it",
              {{"error", opened ? installed.error() : opened.error()}});
  }
  Task<void> serving = redirect->repair_on_change(env);
  if (!opened || !installed)
    serving = race(std::move(serving), env.clock->sleep_for(kPodRetryDelay));
  if (port) serving = race(std::move(serving), race(serve_datagrams(&*port), accept(&*port)));
  co_await std::move(serving);
}

void Server::State::handle_datagram(std::string_view packet, const SocketAddress& from, Port& port,
                                    ReplyBatch& replies) {
  auto query = parse_message(packet);
  if (!query) {
    std::string reply = error_reply(packet);
    if (!reply.empty()) replies.add(from, std::move(reply));
    return;
  }
  if (query->response) return;
  std::optional<Message> reply = resolver.resolve_local(*query);
  Shares::Lease lease;
  if (!reply) lease = forwarded_queries.acquire(ip_of(from).to_string());
  if (lease) {
    tasks->spawn("DNS query",
                 forward_query(std::move(*query), from, port.shared_from_this(), std::move(lease)));
    return;
  }
  if (!reply) reply = server_failure(*query);
  replies.add(from, encode(*reply, datagram_limit(*query)));
}

Task<void> Server::State::forward_query(Message query, SocketAddress to, std::shared_ptr<Port> port,
                                        Shares::Lease lease) {
  try {
    std::optional<Message> reply = co_await race_for(resolver.answer(query), lease.revoked());
    if (!reply) reply = server_failure(query);
    const std::string packet = encode(*reply, datagram_limit(query));
    (void)::sendto(port->datagrams.native_handle(), packet.data(), packet.size(), MSG_DONTWAIT,
                   to.data(), to.size());
  } catch (...) {
    contain_exception(env, "dns", "query");
  }
}

Task<void> Server::State::serve_datagrams(Port* port) {
  Descriptor* socket = &port->datagrams;
  const int fd = socket->native_handle();
  const auto queries = std::make_unique<QueryBatch>();
  const auto replies = std::make_unique<ReplyBatch>();
  for (;;) {
    co_await socket->async_wait(Descriptor::wait_read, asio::use_awaitable);
    const std::size_t n = queries->receive(fd);
    for (std::size_t i = 0; i < n; ++i) {
      if (!admits(*port, queries->peers[i])) continue;
      try {
        handle_datagram(queries->packet(i), queries->peers[i], *port, *replies);
      } catch (...) {
        contain_exception(env, "dns", "query");
      }
    }
    replies->send(fd);
    if (requests != nullptr) requests->add(static_cast<double>(n));
  }
}

Task<void> Server::State::accept(Port* port) {
  Descriptor* listener = &port->listener;
  for (;;) {
    co_await listener->async_wait(Descriptor::wait_read, asio::use_awaitable);
    SocketAddress peer{};
    socklen_t size = peer.capacity();
    const int fd =
        ::accept4(listener->native_handle(), peer.data(), &size, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
      // Without a free descriptor, the connection stays in the backlog and the socket readable.
      if (errno != EAGAIN && errno != ECONNABORTED) co_await env.clock->sleep_for(100ms);
      continue;
    }
    // The address family does not matter for reads and writes.
    asio::ip::tcp::socket socket(env.executor, asio::ip::tcp::v4(), fd);
    if (!admits(*port, peer)) continue;
    Task<void> serving = serve_stream(std::move(socket), streams.acquire(ip_of(peer).to_string()));
    tasks->spawn("DNS connection", contain(env, "dns", "connection", std::move(serving)));
  }
}

namespace {

// Reads the next query. Returns "" on EOF or error.
Task<std::string> read_framed(asio::ip::tcp::socket* socket) {
  std::string packet(2, '\0');
  error_code ec;
  co_await asio::async_read(*socket, asio::buffer(packet), error_into(ec));
  if (ec) co_return "";
  const std::size_t size = static_cast<std::size_t>(static_cast<unsigned char>(packet[0])) << 8U |
                           static_cast<unsigned char>(packet[1]);
  if (size < kHeaderSize || size > kMaxQueryBytes) co_return "";
  packet.assign(size, '\0');
  co_await asio::async_read(*socket, asio::buffer(packet), error_into(ec));
  co_return ec ? "" : packet;
}

Task<bool> write_framed(asio::ip::tcp::socket* socket, std::string packet) {
  std::string framed;
  append_u16(framed, static_cast<std::uint16_t>(packet.size()));
  framed += packet;
  error_code ec;
  co_await asio::async_write(*socket, asio::buffer(framed), error_into(ec));
  co_return !ec;
}

}  // namespace

Task<void> Server::State::answer_queries(asio::ip::tcp::socket* socket, Shares::Lease* lease) {
  for (;;) {
    const auto packet = co_await race_for(read_framed(socket), env.clock->sleep_for(kIdleTimeout));
    if (!packet || packet->empty()) break;
    lease->touch();
    if (requests != nullptr) requests->add();
    auto query = parse_message(*packet);
    std::string reply = error_reply(*packet);
    if (query) {
      if (query->response) break;
      const Message answer = co_await resolver.answer(std::move(*query));
      reply = encode(answer);
    }
    if (reply.empty()) break;
    const auto written = co_await race_for(write_framed(socket, std::move(reply)),
                                           env.clock->sleep_for(kIdleTimeout));
    if (!written || !*written) break;
  }
}

Server::Server(Env env, client::InformerFactory& informers, Options options)
    : state_(std::make_unique<State>(env, informers, std::move(options))) {}
Server::~Server() = default;

Result<void> Server::listen() {
  const Options& o = state_->options;
  if (!state_->domain) {
    return annotate(state_->domain.error(), "--cluster-domain " + o.domain);
  }
  for (const netlink::IpAddress& address : o.addresses) {
    SKIFF_CHECK(assign_address(address));
    const PortRedirect redirect(address, o.port);
    if (state_->open(address, kRedirectedPort)) {
      if (redirect.install()) {
        state_->ports.back()->redirect = redirect;
        continue;
      }
      state_->ports.pop_back();
    }
    (void)redirect.remove();  // fails only without nftables, where there are no rules
    SKIFF_CHECK(state_->open(address, o.port));
  }
  return {};
}

Task<std::vector<netlink::IpAddress>> Server::upstream_nameservers() const {
  return Upstream::addresses_of(state_->upstream);
}

void Server::start(TaskGroup& group) {
  state_->tasks = &group;
  group.spawn("DNS address watcher", state_->watch_addresses());
  for (const auto& port : state_->ports) {
    state_->serve(*port);
    if (port->redirect && state_->options.pod != nullptr) {
      group.spawn("DNS in a pod", state_->follow_pod(&*port->redirect));
    } else if (port->redirect) {
      group.spawn("DNS ruleset watcher", port->redirect->repair_on_change(state_->env));
    }
  }
  group.spawn("DNS for other nodes", state_->listen_for_upstream_kubelet_nodes());
}

}  // namespace skiff::dns
