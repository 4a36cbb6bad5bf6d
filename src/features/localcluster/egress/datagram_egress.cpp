#include "egress/datagram_egress.hpp"

#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_conntrack.h>
#include <linux/netlink.h>
#include <netinet/icmp6.h>
#include <netinet/ip.h>
#include <netinet/ip_icmp.h>

#include <cstring>

#include "network/cluster_network.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::localcluster {
namespace {

using asio::ip::udp;
using netlink::ByteView;

constexpr std::size_t kMaxEgressFlows = 2048;        // the least recently used ones are closed
constexpr Duration kFlowLifetime = 2min;             // without traffic, as in connection tracking
constexpr std::size_t kMaxWaitingBytes = 16 * 1024;  // of a flow that has no socket yet

// Follows `path` through nested attributes. Empty if one is missing.
ByteView find_attribute(ByteView attributes, std::initializer_list<std::uint16_t> path) {
  for (const std::uint16_t wanted : path) {
    netlink::for_each_attribute(std::exchange(attributes, {}),
                                [&](std::uint16_t type, ByteView payload) {
                                  if (type == wanted) attributes = payload;
                                });
  }
  return attributes;
}

// Where a datagram from `client` was going before it was redirected to `listener`. UDP has no
// SO_ORIGINAL_DST. The kernel answers before send() returns.
std::optional<udp::endpoint> find_udp_destination(int conntrack, const udp::endpoint& listener,
                                                  const udp::endpoint& client) {
  const bool v6 = listener.address().is_v6();
  const std::uint16_t source = v6 ? CTA_IP_V6_SRC : CTA_IP_V4_SRC;
  const std::uint16_t destination = v6 ? CTA_IP_V6_DST : CTA_IP_V4_DST;
  netlink::Writer w;
  w.begin_message(NFNL_SUBSYS_CTNETLINK << 8U | IPCTNL_MSG_CT_GET, 0);
  w.header(nfgenmsg{static_cast<std::uint8_t>(listener.protocol().family()), NFNETLINK_V0, 0});
  const auto tuple = w.begin_nest(CTA_TUPLE_REPLY);
  const auto addresses = w.begin_nest(CTA_TUPLE_IP);
  w.attribute(source, from_asio(listener.address()).view());
  w.attribute(destination, from_asio(client.address()).view());
  w.end_nest(addresses);
  const auto ports = w.begin_nest(CTA_TUPLE_PROTO);
  w.u8(CTA_PROTO_NUM, IPPROTO_UDP);
  w.be16(CTA_PROTO_SRC_PORT, listener.port());
  w.be16(CTA_PROTO_DST_PORT, client.port());
  w.end_nest(ports);
  w.end_nest(tuple);
  w.end_message();
  if (::send(conntrack, w.bytes().data(), w.bytes().size(), 0) < 0) return std::nullopt;
  std::array<std::uint8_t, 2048> reply;
  const ssize_t size = ::recv(conntrack, reply.data(), reply.size(), MSG_DONTWAIT);
  constexpr std::size_t kHeaders = sizeof(nlmsghdr) + sizeof(nfgenmsg);
  if (size < static_cast<ssize_t>(kHeaders)) return std::nullopt;
  nlmsghdr header{};
  std::memcpy(&header, reply.data(), sizeof header);
  if (header.nlmsg_type == NLMSG_ERROR) return std::nullopt;
  const ByteView flow = ByteView(reply).first(static_cast<std::size_t>(size)).subspan(kHeaders);
  const ByteView ip = find_attribute(flow, {CTA_TUPLE_ORIG, CTA_TUPLE_IP, destination});
  const ByteView port = find_attribute(flow, {CTA_TUPLE_ORIG, CTA_TUPLE_PROTO, CTA_PROTO_DST_PORT});
  IpAddress address{v6};
  if (ip.size() != address.view().size() || port.size() != 2) return std::nullopt;
  std::ranges::copy(ip, address.bytes.begin());
  return udp::endpoint(to_asio(address), static_cast<std::uint16_t>(port[0] << 8U | port[1]));
}

// The echo messages of both families have the layout of icmphdr.
struct EchoProtocol {
  std::uint8_t number, request, reply;
};

EchoProtocol echo_protocol(bool v6) {
  if (v6) return {IPPROTO_ICMPV6, ICMP6_ECHO_REQUEST, ICMP6_ECHO_REPLY};
  return {IPPROTO_ICMP, ICMP_ECHO, ICMP_ECHOREPLY};
}

// An ICMP echo message with another identifier, and the old checksum.
std::string with_echo_id(std::string_view message, std::uint16_t id) {
  auto header = read_header<icmphdr>(message);
  header.un.echo.id = id;
  return header_bytes(header).append(message.substr(sizeof header));
}

}  // namespace

struct DatagramEgress::Flow {
  explicit Flow(const Executor& executor) : outside(executor) {}
  void close() {
    boost::system::error_code ignored;
    outside.close(ignored);
    closed = true;
  }
  void send(std::string_view datagram) {
    if (outside.is_open()) {
      ::send(outside.native_handle(), datagram.data(), datagram.size(), 0);
    } else if (waiting_bytes < kMaxWaitingBytes) {
      waiting_bytes += sizeof(std::string) + waiting.emplace_back(datagram).size();
    }
  }

  asio::posix::stream_descriptor outside;  // connected to `to`
  Endpoint to;
  TimePoint used;
  Shares::Lease lease;
  bool closed = false;
  std::vector<std::string> waiting;  // until `outside` is open
  std::size_t waiting_bytes = 0;
  // For pings. A raw socket receives every ICMP packet of its peer, for IPv4 with the IP header.
  bool raw = false;
  std::uint16_t echo_id = 0;
  sockaddr_ll sender{};
};

Result<UniqueFd> open_ping_socket(const char* interface, bool v6) {
  const EchoProtocol echo = echo_protocol(v6);
  return open_packet_socket(interface, v6, {.protocol = echo.number, .value = echo.request});
}

DatagramEgress::DatagramEgress(Env env, const EgressSockets& sockets, Peers& peers)
    : env_(env),
      peers_(peers),
      udp_(env.executor, in_family<udp>(sockets.v6), sockets.udp),
      conntrack_(sockets.conntrack),
      pings_(env.executor, sockets.pings),
      shares_(kMaxEgressFlows, Shares::WhenLargest::replace_oldest),
      buffer_(IP_MAXPACKET, '\0'),
      tasks_(env.executor) {
  udp_.non_blocking(true);
}

void DatagramEgress::start() {
  tasks_.spawn("UDP out", serve_udp());
  tasks_.spawn("pings out", serve_pings());
}

Task<void> DatagramEgress::stop() {
  stopping_ = true;
  co_await tasks_.cancel_and_join();
}

Task<void> DatagramEgress::serve_udp() {
  const Endpoint listener = udp_.local_endpoint();
  for (; !stopping_; co_await yield()) {  // a flood must not starve other tasks
    Endpoint client;
    boost::system::error_code ec;
    const std::size_t size = udp_.receive_from(asio::buffer(buffer_), client, 0, ec);
    if (ec) {
      co_await udp_.async_wait(udp::socket::wait_read, asio::use_awaitable);
      continue;
    }
    const auto to = find_udp_destination(conntrack_.get(), listener, client);
    if (!to || !is_outside(from_asio(to->address()))) continue;
    flow_for({client, std::nullopt}, *to)->send({buffer_.data(), size});
  }
}

Task<void> DatagramEgress::serve_pings() {
  while (!stopping_) {
    auto [request, sender] = co_await pings_.next();
    const IpAddress to = request.destination;
    const bool to_host = to == host_address(to.v6);
    if (stopping_ || request.payload.size() < sizeof(icmphdr)) continue;
    if (!to_host && !is_outside(to)) continue;
    if (const auto other = ClusterNetwork::containing(to); other && other->has_host_link())
      continue;
    const Key key{{to_asio(request.source), read_header<icmphdr>(request.payload).un.echo.id}, to};
    const FlowPtr flow = flow_for(key, {to_asio(to_host ? loopback_address(to.v6) : to), 0});
    flow->sender = sender;
    request.payload = with_echo_id(request.payload, flow->echo_id);
    flow->send(request.checksummed_payload());  // for IPv6, the kernel corrects the checksum
  }
}

DatagramEgress::FlowPtr DatagramEgress::flow_for(const Key& key, const Endpoint& to) {
  FlowPtr& flow = flows_[key];
  // Connection tracking has forgotten the old flow, whose replies must not enter the new one.
  if (flow && flow->to != to) flow->close();
  if (!flow || flow->closed) {
    flow = std::make_shared<Flow>(env_.executor);
    flow->to = to;
    flow->echo_id = static_cast<std::uint16_t>(env_.random->next());
    flow->lease = shares_.acquire(to.address().to_string());
    flow->lease.on_revoked([displaced = flow.get()] { displaced->close(); });
    tasks_.spawn("datagrams out", run_flow(key, flow));
  }
  flow->used = env_.clock->now();
  flow->lease.touch();
  return flow;
}

// The first kind needs a group in net.ipv4.ping_group_range, and the second needs root.
UniqueFd DatagramEgress::open_echo_socket(Flow& flow) {
  const auto open = [&](int type) {
    return UniqueFd(::socket(flow.to.protocol().family(), type | SOCK_CLOEXEC | SOCK_NONBLOCK,
                             echo_protocol(flow.to.address().is_v6()).number));
  };
  UniqueFd fd = open(SOCK_DGRAM);
  flow.raw = !fd;
  if (flow.raw) fd = open(SOCK_RAW);
  if (!fd && errno == EPERM && !std::exchange(reported_ping_failure_, true))
    log::warn("up", "failed to relay a ping; add your group to net.ipv4.ping_group_range");
  return fd;
}

Task<bool> DatagramEgress::connect(Key key, FlowPtr flow) {
  co_await yield();  // flow_for() returns first
  UniqueFd fd;
  if (key.second) {
    fd = open_echo_socket(*flow);
  } else if (auto opened =
                 co_await peers_.open_socket(from_asio(flow->to.address()), Transport::udp)) {
    fd = std::move(*opened);
  }
  const auto size = static_cast<socklen_t>(flow->to.size());
  if (!fd || flow->closed || ::connect(fd.get(), flow->to.data(), size) != 0) co_return false;
  flow->outside.assign(fd.release());
  for (const std::string& datagram : std::exchange(flow->waiting, {})) flow->send(datagram);
  co_return true;
}

Task<void> DatagramEgress::run_flow(Key key, FlowPtr flow) {
  const bool connected = co_await connect(key, flow);
  if (connected) co_await race(return_replies(key, flow), wait_until_idle(flow));
  if (const auto it = flows_.find(key); it != flows_.end() && it->second == flow) flows_.erase(it);
}

Task<void> DatagramEgress::wait_until_idle(FlowPtr flow) {
  while (env_.clock->now() < flow->used + kFlowLifetime)
    co_await env_.clock->sleep_for(flow->used + kFlowLifetime - env_.clock->now());
}

Task<void> DatagramEgress::return_replies(Key key, FlowPtr flow) {
  for (; flow->outside.is_open(); co_await yield()) {
    boost::system::error_code ignored;
    const ssize_t size = ::recv(flow->outside.native_handle(), buffer_.data(), buffer_.size(), 0);
    if (size < 0) {  // also for an ICMP error about an earlier datagram
      co_await flow->outside.async_wait(asio::posix::stream_descriptor::wait_read,
                                        error_into(ignored));
      continue;
    }
    const std::string_view reply(buffer_.data(), static_cast<std::size_t>(size));
    if (key.second) {
      return_echo(key, *flow, reply);
    } else {
      flow->used = env_.clock->now();
      udp_.send_to(asio::buffer(reply), key.first, 0, ignored);  // dropped if the buffer is full
    }
  }
}

void DatagramEgress::return_echo(const Key& key, const Flow& flow, std::string_view reply) {
  const EchoProtocol echo = echo_protocol(key.second->v6);
  const bool has_ip_header = flow.raw && !key.second->v6;
  const std::size_t skipped = has_ip_header ? std::size_t{read_header<iphdr>(reply).ihl} * 4 : 0;
  if (reply.size() < skipped + sizeof(icmphdr)) return;
  reply.remove_prefix(skipped);
  const auto icmp = read_header<icmphdr>(reply);
  if (icmp.type != echo.reply || (flow.raw && icmp.un.echo.id != flow.echo_id)) return;
  pings_.send({*key.second, from_asio(key.first.address()), echo.number,
               with_echo_id(reply, key.first.port())},
              flow.sender);
}

}  // namespace skiff::localcluster
