#include "egress/datagram_egress.hpp"

#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_conntrack.h>
#include <linux/netlink.h>
#include <netinet/ip.h>
#include <netinet/ip_icmp.h>

#include <cstring>

#include "egress/syn_gate.hpp"
#include "network/cluster_network.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::localcluster {
namespace {

using asio::ip::udp;
using netlink::ByteView;

constexpr std::size_t kMaxEgressFlows = 2048;  // the least recently used ones are closed
constexpr Duration kFlowLifetime = 2min;       // without traffic, as in connection tracking

template <class Header>
Header read_header(std::string_view bytes) {
  Header out{};
  std::memcpy(&out, bytes.data(), std::min(sizeof out, bytes.size()));
  return out;
}

template <class Header>
std::string header_bytes(const Header& header) {
  return {reinterpret_cast<const char*>(&header), sizeof header};
}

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
  netlink::Writer w;
  w.begin_message(NFNL_SUBSYS_CTNETLINK << 8U | IPCTNL_MSG_CT_GET, 0);
  w.header(nfgenmsg{AF_INET, NFNETLINK_V0, 0});
  const auto tuple = w.begin_nest(CTA_TUPLE_REPLY);
  const auto addresses = w.begin_nest(CTA_TUPLE_IP);
  w.be32(CTA_IP_V4_SRC, listener.address().to_v4().to_uint());
  w.be32(CTA_IP_V4_DST, client.address().to_v4().to_uint());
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
  const ByteView ip = find_attribute(flow, {CTA_TUPLE_ORIG, CTA_TUPLE_IP, CTA_IP_V4_DST});
  const ByteView port = find_attribute(flow, {CTA_TUPLE_ORIG, CTA_TUPLE_PROTO, CTA_PROTO_DST_PORT});
  if (ip.size() != 4 || port.size() != 2) return std::nullopt;
  return udp::endpoint(asio::ip::address_v4({ip[0], ip[1], ip[2], ip[3]}),
                       static_cast<std::uint16_t>(port[0] << 8U | port[1]));
}

// The host's loopback interface stays closed, under all of its names.
bool is_outside(const asio::ip::address& address) {
  const std::string text = address.to_string();
  return !address.is_loopback() && !address.is_unspecified() && !address.is_multicast() &&
         text != kHostAddress &&
         !cluster_network().range().contains(IpAddress::v4(address.to_v4().to_uint()));
}

UniqueFd open_ipv4_socket(int type, int protocol) {
  return UniqueFd(::socket(AF_INET, type | SOCK_CLOEXEC | SOCK_NONBLOCK, protocol));
}

// An ICMP echo message with another identifier.
std::string with_echo_id(std::string_view message, std::uint16_t id) {
  auto header = read_header<icmphdr>(message);
  message.remove_prefix(sizeof header);
  header.un.echo.id = id;
  header.checksum = 0;
  header.checksum = internet_checksum(header_bytes(header).append(message));
  return header_bytes(header).append(message);
}

}  // namespace

struct DatagramEgress::Flow {
  explicit Flow(const Executor& executor) : outside(executor) {}
  void close() {
    boost::system::error_code ignored;
    outside.close(ignored);
  }

  asio::posix::stream_descriptor outside;  // connected to `to`
  Endpoint to;
  TimePoint used;
  Shares::Lease lease;
  // For pings. A raw socket receives every ICMP packet of its peer, with the IP header.
  bool raw = false;
  std::uint16_t echo_id = 0;
  sockaddr_ll sender{};
};

Result<UniqueFd> open_ping_socket(const char* interface) {
  sock_filter code[] = {BPF_STMT(BPF_LD | BPF_B | BPF_ABS, 0),
                        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0x45, 0, 7),  // IPv4 without options
                        BPF_STMT(BPF_LD | BPF_B | BPF_ABS, offsetof(iphdr, protocol)),
                        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, IPPROTO_ICMP, 0, 5),
                        BPF_STMT(BPF_LD | BPF_H | BPF_ABS, offsetof(iphdr, frag_off)),
                        BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, IP_MF | IP_OFFMASK, 3, 0),
                        BPF_STMT(BPF_LD | BPF_B | BPF_ABS, sizeof(iphdr)),
                        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, ICMP_ECHO, 0, 1),
                        BPF_STMT(BPF_RET | BPF_K, IP_MAXPACKET),
                        BPF_STMT(BPF_RET | BPF_K, 0)};
  return open_packet_socket(interface, code);
}

DatagramEgress::DatagramEgress(Env env, const InitClient& init_client)
    : env_(env),
      udp_(env.executor, udp::v4(), init_client.udp_egress_socket()),
      conntrack_(init_client.conntrack_socket()),
      pings_(env.executor, init_client.ping_socket()),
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
    if (!to || !is_outside(to->address())) continue;
    const FlowPtr flow = flow_for({client, std::nullopt}, *to,
                                  [](Flow&) { return open_ipv4_socket(SOCK_DGRAM, 0); });
    if (flow) ::send(flow->outside.native_handle(), buffer_.data(), size, 0);
  }
}

Task<void> DatagramEgress::serve_pings() {
  // The first needs a group in net.ipv4.ping_group_range, the second needs root.
  const auto open = [](Flow& flow) {
    UniqueFd fd = open_ipv4_socket(SOCK_DGRAM, IPPROTO_ICMP);
    flow.raw = !fd;
    if (flow.raw) fd = open_ipv4_socket(SOCK_RAW, IPPROTO_ICMP);
    return fd;
  };
  for (bool reported = false; !stopping_; co_await yield()) {
    sockaddr_ll sender{};
    socklen_t length = sizeof sender;
    const ssize_t size = ::recvfrom(pings_.native_handle(), buffer_.data(), buffer_.size(), 0,
                                    reinterpret_cast<sockaddr*>(&sender), &length);
    if (size < 0) {
      co_await pings_.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
      continue;
    }
    const auto ip = read_header<iphdr>(buffer_);
    const std::size_t total = ntohs(ip.tot_len);
    if (total < sizeof ip + sizeof(icmphdr) || total > static_cast<std::size_t>(size)) continue;
    const std::string_view request = std::string_view(buffer_).substr(sizeof ip, total - sizeof ip);
    asio::ip::address_v4 to(ntohl(ip.daddr));
    const bool to_host = to.to_string() == kHostAddress;
    if (!to_host && !is_outside(to)) continue;
    const Key key{{asio::ip::address_v4(ntohl(ip.saddr)), read_header<icmphdr>(request).un.echo.id},
                  IpAddress::v4(to.to_uint())};
    const FlowPtr flow = flow_for(key, {to_host ? asio::ip::address_v4::loopback() : to, 0}, open);
    if (!flow) {
      if (errno != EPERM || std::exchange(reported, true)) continue;
      log::warn("up", "failed to relay a ping; add your group to net.ipv4.ping_group_range");
      continue;
    }
    flow->sender = sender;
    const std::string message = with_echo_id(request, flow->echo_id);
    ::send(flow->outside.native_handle(), message.data(), message.size(), 0);
  }
}

DatagramEgress::FlowPtr DatagramEgress::flow_for(const Key& key, const Endpoint& to,
                                                 UniqueFd (*open)(Flow&)) {
  const auto found = flows_.find(key);
  FlowPtr flow = found == flows_.end() ? nullptr : found->second;
  // Connection tracking has forgotten the old flow, whose replies must not enter the new one.
  if (flow && flow->to != to) flow->close();
  if (!flow || !flow->outside.is_open()) {
    flow = std::make_shared<Flow>(env_.executor);
    UniqueFd fd = open(*flow);
    if (!fd || ::connect(fd.get(), to.data(), static_cast<socklen_t>(to.size())) != 0)
      return nullptr;
    flow->outside.assign(fd.release());
    flow->to = to;
    flow->echo_id = static_cast<std::uint16_t>(env_.random->next());
    flow->lease = shares_.acquire(to.address().to_string());
    flow->lease.on_revoked([displaced = flow.get()] { displaced->close(); });
    flows_[key] = flow;
    flow->used = env_.clock->now();
    tasks_.spawn("datagrams out", run_flow(key, flow));
  }
  flow->used = env_.clock->now();
  flow->lease.touch();
  return flow;
}

Task<void> DatagramEgress::run_flow(Key key, FlowPtr flow) {
  co_await race(return_replies(key, flow), wait_until_idle(flow));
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
  const std::size_t skipped = flow.raw ? std::size_t{read_header<iphdr>(reply).ihl} * 4 : 0;
  if (reply.size() < skipped + sizeof(icmphdr)) return;
  reply.remove_prefix(skipped);
  const auto icmp = read_header<icmphdr>(reply);
  if (icmp.type != ICMP_ECHOREPLY || (flow.raw && icmp.un.echo.id != flow.echo_id)) return;
  iphdr ip{};
  ip.version = IPVERSION;
  ip.ihl = sizeof ip / 4;
  ip.tot_len = htons(static_cast<std::uint16_t>(sizeof ip + reply.size()));
  ip.ttl = IPDEFTTL;
  ip.protocol = IPPROTO_ICMP;
  ip.saddr = htonl(key.second->v4_value());
  ip.daddr = htonl(key.first.address().to_v4().to_uint());
  ip.check = internet_checksum(header_bytes(ip));
  const std::string packet = header_bytes(ip) + with_echo_id(reply, key.first.port());
  ::sendto(pings_.native_handle(), packet.data(), packet.size(), 0,
           reinterpret_cast<const sockaddr*>(&flow.sender), sizeof flow.sender);
}

}  // namespace skiff::localcluster
