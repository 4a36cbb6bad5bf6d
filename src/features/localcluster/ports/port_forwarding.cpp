#include "ports/port_forwarding.hpp"

#include "network/cluster_network.hpp"
#include "ports/service_proxy.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::localcluster {

using asio::ip::tcp;
using asio::ip::udp;

constexpr std::size_t kMaxDatagram = 65'535;
constexpr Duration kEventInterval = 30min;  // Events expire after an hour
constexpr std::size_t kMaxUdpFlows = 1024;  // per port; the least recently used one is closed

// The datagrams of one client, which has its own socket in the cluster.
struct PortForwarder::UdpFlow {
  udp::socket inside;
  TimePoint used;
};

// Its tasks share it, and end when its sockets are closed.
struct PortForwarder::Listener {
  explicit Listener(const Executor& executor) : acceptor(executor), datagrams(executor) {}
  void close_flows() {
    boost::system::error_code ignored;
    for (auto& [client, flow] : std::exchange(flows, {})) flow->inside.close(ignored);
  }
  void close() {
    boost::system::error_code ignored;
    acceptor.close(ignored);
    datagrams.close(ignored);
    close_flows();
    if (ipv6) ipv6->close();
  }
  void set_target(const PortTarget& next) {
    if (target.kind == PortTarget::Kind::mapping) return;
    if (target != next) close_flows();
    target = next;
    if (ipv6) ipv6->set_target(next);
  }

  tcp::acceptor acceptor;
  udp::socket datagrams;
  std::map<udp::endpoint, std::shared_ptr<UdpFlow>> flows;
  std::string address;  // "127.0.0.1:8080"
  std::uint16_t host_port = 0;
  PortTarget target;
  ListenerPtr ipv6;  // the same port on ::1, or null
};

PortForwarder::PortForwarder(Env env, InitClient& init_client, HostPorts& host_ports,
                             std::string address, std::string file)
    : env_(env),
      init_client_(init_client),
      host_ports_(host_ports),
      address_(std::move(address)),
      file_(std::move(file)),
      changed_(env.executor),
      tasks_(env.executor) {}
PortForwarder::~PortForwarder() = default;
PortForwarder::Relay::~Relay() { listener_->close(); }

Task<void> PortForwarder::stop() {
  stopping_ = true;
  proxy_relays_.clear();
  for (auto& [port, listener] : listeners_) listener->close();
  co_await tasks_.cancel_and_join();
}

Result<void> PortForwarder::open_api_port(std::uint16_t port) {
  const ClusterPort api{port, false};
  const PortTarget target{PortTarget::Kind::api, "", machine_address(1), api.number};
  SKIFF_TRY(HostSockets sockets, open_host_port(address_, api));
  if (address_ != "0.0.0.0" && address_ != "127.0.0.1") {
    SKIFF_TRY(HostSockets local, open_host_port("127.0.0.1", api));  // as in the kubeconfig
    forward(api, std::move(local), target);
  }
  forward(api, std::move(sockets), target);
  owners_[""].plan[api] = target;
  return {};
}

Result<void> PortForwarder::start(const LocalClusterSettings& settings,
                                  std::string service_proxy_address) {
  service_proxy_address_ = std::move(service_proxy_address);
  PortPlan& fixed = owners_[""].plan;
  for (const PublishedPort& published : settings.publish) {
    const ClusterPort port{published.cluster, published.udp};
    const PortTarget target{PortTarget::Kind::node, fmt::format("node-1:{}", port.number),
                            machine_address(1), port.number};
    add_target(fixed, port, target);
    auto sockets = open_host_port(address_, {published.host, port.udp});
    if (!sockets) return annotate(sockets.error(), "--publish " + published.to_string());
    forward(port, std::move(*sockets), target);
  }
  settings_ = settings;
  for (int node = 1; node <= settings.nodes; ++node) SKIFF_CHECK(open_mappings(node));
  SKIFF_TRY(const auto options, server::parse_server_options(settings.server_flags));
  const std::string ingress_ports = server::server_flag_value(options, "ingress-ports");
  ingress_enabled_ = !ingress_ports.empty() && !options.node.disabled("ingress");
  std::string_view rest = ingress_ports;
  for (const char* name : {"http", "https"}) {
    const std::uint16_t port = parse_integer<std::uint16_t>(next_token(rest, ',')).value_or(0);
    const PortTarget target{PortTarget::Kind::ingress, std::string("ingress:") + name,
                            machine_address(1), port};
    if (ingress_enabled_) add_target(fixed, {port, false}, target);
    ingress_ports_[name] = port;
  }
  reconcile();
  return {};
}

void PortForwarder::forward(ClusterPort port, HostSockets sockets, const PortTarget& target) {
  listeners_.emplace(port, listen(port, std::move(sockets), target));
}

PortForwarder::ListenerPtr PortForwarder::listen(ClusterPort port, HostSockets sockets,
                                                 const PortTarget& target) {
  const auto serve = [&](UniqueFd fd, bool v6) {
    auto one = std::make_shared<Listener>(env_.executor);
    one->target = target;
    if (port.udp) {
      one->datagrams.assign(v6 ? udp::v6() : udp::v4(), fd.release());
      one->datagrams.non_blocking(true);
    } else {
      one->acceptor.assign(v6 ? tcp::v6() : tcp::v4(), fd.release());
    }
    tasks_.spawn("port", port.udp ? serve_udp(one) : serve_tcp(one));
    return one;
  };
  const ListenerPtr listener = serve(std::move(sockets.ipv4), false);
  if (sockets.ipv6) listener->ipv6 = serve(std::move(sockets.ipv6), true);
  listener->address = fmt::format("{}:{}", address_, sockets.port);
  listener->host_port = sockets.port;
  return listener;
}

Result<std::unique_ptr<PortForwarder::Relay>> PortForwarder::open_relay(const std::string& address,
                                                                        ClusterPort on_host,
                                                                        const PortTarget& target) {
  SKIFF_TRY(HostSockets sockets, open_host_port(address, on_host));
  return std::make_unique<Relay>(listen(on_host, std::move(sockets), target));
}

void PortForwarder::follow_ingress_proxy(const api::Value& node) {
  const auto metadata = api::corev1::Node(node).metadata();
  std::set<ClusterPort> ports;
  for (const auto text : split_nonempty(metadata.annotations()[wellknown::kOpenProxyPorts], ",")) {
    if (const auto number = parse_integer<std::uint16_t>(text)) ports.insert({*number, false});
  }
  // The node must not choose where the supervisor listens.
  const std::string own = wellknown::loopback_form(cluster_network().machine(1)).to_string();
  const std::string address = metadata.labels()[wellknown::kLoopbackAddress] == own ? own : "";
  if (stopping_ || (ports == proxy_ports_ && address == loopback_address_)) return;
  proxy_ports_ = std::move(ports);
  loopback_address_ = address;
  reconcile();
}

// Ingresses and Gateways show the node's loopback address, with the numbers that their ports have
// on localhost, if any. Their own numbers work too if this user may listen on them.
void PortForwarder::relay_proxy_ports() {
  auto previous = std::exchange(proxy_relays_, {});
  if (loopback_address_.empty()) return;
  const auto open = [&](ClusterPort port, std::uint16_t number) {
    const auto has_number = [&](const auto& entry) { return entry.first.second == number; };
    if (std::ranges::any_of(proxy_relays_, has_number)) return false;
    if (proxy_relays_.insert(previous.extract({port, number})).inserted) return true;
    std::erase_if(previous, has_number);
    const PortTarget target{PortTarget::Kind::ingress, "", machine_address(1), port.number};
    auto opened = open_relay(loopback_address_, {number, false}, target);
    if (opened) proxy_relays_[{port, number}] = std::move(*opened);
    return static_cast<bool>(opened);
  };
  for (const auto& [port, listener] : listeners_) {
    if (proxy_ports_.contains(port)) open(port, listener->host_port);
  }
  for (const ClusterPort port : proxy_ports_) {
    if (open(port, port.number) || listeners_.contains(port) || port.number == UINT16_MAX) continue;
    open(port, static_cast<std::uint16_t>(next_host_port(port.number)));
  }
}

Result<void> PortForwarder::open_mappings(int node) {
  // A mapping to any port must not take the one that another cluster's file is likely to name.
  constexpr std::uint16_t kFirstDynamicPort = 49152;
  for (const PortMapping& mapping : settings_.of_node(node).ports) {
    const ClusterPort port{mapping.port, mapping.udp};
    const PortTarget target{PortTarget::Kind::mapping,
                            fmt::format("{}:{}", settings_.name_of_node(node), port.number),
                            machine_address(node), port.number};
    SKIFF_TRY(HostSockets sockets,
              mapping.host == 0
                  ? host_ports_.open(mapping.address, {kFirstDynamicPort, port.udp}, target.name)
                  : open_host_port(mapping.address, {mapping.host, port.udp}));
    add_target(owners_[""].plan, port, target);
    forward(port, std::move(sockets), target);
    Listener& added = *std::prev(listeners_.upper_bound(port))->second;
    added.address = fmt::format("{}:{}", mapping.address, added.host_port);
  }
  return {};
}

std::optional<tcp::endpoint> PortForwarder::find_listener(std::uint16_t number) const {
  auto found = std::ranges::find_if(listeners_, [&](const auto& entry) {
    return !entry.first.udp && entry.second->host_port == number;
  });
  if (found == listeners_.end()) found = listeners_.find({number, false});
  if (found == listeners_.end()) return std::nullopt;
  boost::system::error_code ec;
  tcp::endpoint at = found->second->acceptor.local_endpoint(ec);
  if (ec) return std::nullopt;
  if (at.address().is_unspecified()) at.address(asio::ip::address_v4::loopback());
  return at;
}

void PortForwarder::watch(client::Client& client, const LocalClusterSettings& settings) {
  if (informers_.empty()) {
    tasks_.spawn("node annotation", annotate_node(&client));
    events_ = std::make_unique<client::EventRecorder>(env_, client, "skiff-supervisor");
    events_->start(tasks_);
    tasks_.spawn("port events", repeat_events());
    add_informer(client, client::resources::kServices, "", ports_of_service);
    const client::Ref gateways{"gateway.networking.k8s.io", "v1", "gateways"};
    if (ingress_enabled_) add_informer(client, gateways, "", ports_of_gateway);
  }
  // One watch per node leaves out the pods of simulated nodes, which can be very many.
  while (watched_nodes_ < settings.nodes) {
    const std::string selector = "spec.nodeName=" + settings.name_of_node(++watched_nodes_);
    add_informer(client, client::resources::kPods, selector, ports_of_pod);
  }
}

void PortForwarder::add_informer(client::Client& client, client::Ref ref,
                                 std::string field_selector,
                                 PortPlan (*ports_of)(const api::Value& object)) {
  client::ListOptions options;
  options.field_selector = std::move(field_selector);
  auto informer = std::make_unique<client::Informer>(env_, client, std::move(ref), options);
  informer->add_handler(
      [this, ports_of](const client::ObjectPtr& previous, const client::ObjectPtr& current) {
        PortOwner before;
        if (previous) {
          if (auto entry = owners_.extract(previous->uid())) before = std::move(entry.mapped());
        }
        const PortPlan now = current ? ports_of(current->root()) : PortPlan();
        const bool same = previous && current && previous->uid() == current->uid();
        if (!same) before.announced.clear();
        if (!now.empty()) owners_[current->uid()] = {now, current, std::move(before.announced)};
        if ((now != before.plan || (!same && !now.empty())) && !stopping_) reconcile();
      });
  informer->start(tasks_);
  informers_.push_back(std::move(informer));
}

void PortForwarder::reconcile() {
  PortPlan wanted;
  for (const auto& [uid, owner] : owners_) {
    for (const auto& [port, target] : owner.plan) {
      if (target.kind != PortTarget::Kind::balancer || !proxy_ports_.contains(port))
        add_target(wanted, port, target);
    }
  }
  std::erase_if(listeners_, [&](const auto& entry) {
    if (!wanted.contains(entry.first)) entry.second->close();
    return !wanted.contains(entry.first);
  });
  for (auto& [port, listener] : listeners_) listener->set_target(wanted[port]);
  for (const auto& [port, target] : wanted) {
    if (listeners_.contains(port) || settings_.conventions.only_mapped_ports) continue;
    if (auto sockets = host_ports_.open(address_, port, fmt::to_string(port.number))) {
      forward(port, std::move(*sockets), target);
    } else {
      log::warn("up", "failed to forward a port", {{"error", sockets.error()}});
    }
  }
  if (const Result<void> recorded = host_ports_.commit(); !recorded) {
    log::warn("up", "failed to record the forwarded ports", {{"error", recorded.error()}});
  }
  relay_proxy_ports();
  write_file();
  record_events();
  changed_.notify_all();
}

void PortForwarder::record_events() {
  for (auto& [uid, owner] : owners_) {
    if (!owner.object || settings_.conventions.only_mapped_ports) continue;
    auto earlier = std::exchange(owner.announced, {});
    for (const auto& [port, target] : owner.plan) {
      const std::string name = fmt::format("Port {}{}", port.number, port.udp ? "/UDP" : "/TCP");
      const auto found = listeners_.find(port);
      const Listener* listener = found == listeners_.end() ? nullptr : found->second.get();
      std::string message = name + " is not forwarded from the host: no free port was found";
      if (listener != nullptr) {
        const bool is_same_target =
            listener->target.address == target.address && listener->target.port == target.port;
        if (!is_same_target || listener->host_port == port.number) continue;
        message = name + " is forwarded from " + listener->address + " on the host";
      }
      owner.announced[port] = message;
      if (earlier[port] == message) continue;
      events_->event(*owner.object, listener ? "Normal" : "Warning",
                     listener ? "PortForwarded" : "PortNotForwarded", message);
    }
  }
}

Task<void> PortForwarder::repeat_events() {
  while (!stopping_) {
    co_await env_.clock->sleep_for(kEventInterval);
    for (auto& [uid, owner] : owners_) owner.announced.clear();
    record_events();
  }
}

api::Value PortForwarder::node_annotations() const {
  api::Value ports = api::Value::object();
  api::Value targets = api::Value::object();
  for (const auto& [port, listener] : listeners_) {
    const std::int64_t host_port = listener->host_port;
    const std::string key = fmt::format("{}{}", port.udp ? "UDP/" : "TCP/", port.number);
    if (host_port != port.number) {
      ports.set(key, host_port);
      targets.set(key, listener->target.name);
    }
    for (const auto& [name, number] : ingress_ports_) {
      if (port == ClusterPort{number, false}) ports.set(name, host_port);
    }
  }
  for (const auto& [numbers, relay] : proxy_relays_) {
    for (const auto& [name, number] : ingress_ports_) {
      if (numbers.first.number == number && !listeners_.contains(numbers.first))
        ports.set(name, std::int64_t{numbers.second});
    }
  }
  return api::Value::object({{wellknown::kForwardedPorts, api::to_json(ports)},
                             {wellknown::kForwardedTargets, api::to_json(targets)}});
}

void PortForwarder::annotate_again() {
  annotated_ = api::Value();
  changed_.notify_all();
}

Task<void> PortForwarder::annotate_node(client::Client* client) {
  const client::Ref node = client::resources::kNodes.at("", settings_.name_of_node(1));
  client::WriteOptions options;
  options.field_manager = "skiff-supervisor";
  for (Backoff backoff(20ms, 2s); !stopping_;) {
    const api::Value annotations = node_annotations();
    if (annotations == annotated_) {
      co_await changed_.wait();
      continue;
    }
    api::Document<api::corev1::Node> patch;
    patch.edit().metadata().set_annotations(api::MapView<std::string>(annotations));
    const auto patched = co_await client->patch(node, api::PatchType::merge, patch.json(), options);
    if (patched) annotated_ = annotations;
    if (patched) continue;
    co_await env_.clock->sleep_for(backoff.next());  // the node may not have registered yet
  }
}

void PortForwarder::write_file() const {
  std::string text;
  for (const auto& [port, listener] : listeners_) {
    if (listener->target.kind == PortTarget::Kind::api) continue;
    text += listener->target.name + (port.udp ? "/udp " : " ") + listener->address + "\n";
  }
  text += std::string(kServiceProxyName) + " " + service_proxy_address_ + "\n";
  files::AtomicFile file(file_);
  Result<void> done = file.open();
  if (done) done = file.write(text);
  if (done) done = file.commit();
  if (done) return;
  log::warn("up", "failed to write the list of forwarded ports", {{"error", done.error()}});
}

Task<void> PortForwarder::serve_tcp(ListenerPtr listener) {
  while (listener->acceptor.is_open()) {
    boost::system::error_code ec;
    TcpSocket socket = co_await listener->acceptor.async_accept(error_into(ec));
    if (ec == asio::error::operation_aborted || stopping_) co_return;
    if (ec) {  // too many open files: some will close
      co_await env_.clock->sleep_for(100ms);
      continue;
    }
    // A listener on 0.0.0.0 also gets the connections to closed ports of other clusters.
    const asio::ip::address to = socket.local_endpoint(ec).address();
    if (to.is_v4() && wellknown::is_loopback_form(IpAddress::v4(to.to_v4().to_uint())) &&
        to != listener->acceptor.local_endpoint(ec).address()) {
      socket.set_option(asio::socket_base::linger(true, 0), ec);  // closes with a reset
      continue;
    }
    tasks_.spawn("connection", forward_inbound(std::move(socket), listener->target));
  }
}

Task<void> PortForwarder::forward_inbound(TcpSocket outside, PortTarget target) {
  auto inside = co_await init_client_.connect(target.address, target.port);
  if (inside && !stopping_) {
    relay(tasks_, std::move(outside), std::move(*inside));
    co_return;
  }
  boost::system::error_code ignored;
  outside.set_option(asio::socket_base::linger(true, 0), ignored);  // closes with a reset
}

Task<void> PortForwarder::serve_udp(ListenerPtr listener) {
  std::string buffer(kMaxDatagram, '\0');
  auto& flows = listener->flows;
  while (listener->datagrams.is_open()) {
    udp::endpoint client;
    boost::system::error_code ec;
    const std::size_t n = co_await listener->datagrams.async_receive_from(asio::buffer(buffer),
                                                                          client, error_into(ec));
    if (ec) continue;
    if (!flows.contains(client)) {
      const PortTarget target = listener->target;
      auto inside = co_await init_client_.connect_udp(target.address, target.port);
      if (!inside || !listener->datagrams.is_open() || target != listener->target) continue;
      if (flows.size() >= kMaxUdpFlows) {
        const auto oldest =
            std::ranges::min_element(flows, {}, [](const auto& f) { return f.second->used; });
        oldest->second->inside.close(ec);
        flows.erase(oldest);
      }
      flows[client] = std::make_shared<UdpFlow>(UdpFlow{std::move(*inside), {}});
      tasks_.spawn("datagrams", return_datagrams(listener, client, flows[client]));
    }
    UdpFlow& flow = *flows.at(client);
    flow.used = env_.clock->now();
    flow.inside.send(asio::buffer(buffer, n), 0, ec);  // dropped if the buffer is full
  }
}

Task<void> PortForwarder::return_datagrams(ListenerPtr listener, udp::endpoint client,
                                           std::shared_ptr<UdpFlow> flow) {
  while (flow->inside.is_open()) {
    boost::system::error_code ec;
    // Peeking waits for a datagram without holding a buffer for each idle client.
    char first = 0;
    co_await flow->inside.async_receive(asio::buffer(&first, 1), udp::socket::message_peek,
                                        error_into(ec));
    if (ec) continue;  // closed, or an ICMP error for an earlier datagram
    std::string datagram(flow->inside.available(ec), '\0');
    flow->inside.receive(asio::buffer(datagram), 0, ec);
    if (!ec) listener->datagrams.send_to(asio::buffer(datagram), client, 0, ec);
  }
}

}  // namespace skiff::localcluster
