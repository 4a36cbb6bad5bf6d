#include "nftables/conntrack.hpp"

#include <netinet/in.h>
#include <sys/socket.h>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::proxy {

bool LiveTargets::contains(const Target& target) const {
  if (empty()) return false;
  if (port == 0) return targets->contains(target);
  const auto first = targets->lower_bound({target.address, 0});
  return target.port == port && first != targets->end() && first->address == target.address;
}

StaleFlows::StaleFlows(const std::vector<UdpFrontends>& changed,
                       std::set<IpAddress> local_addresses)
    : local_addresses_(std::move(local_addresses)) {
  for (const UdpFrontends& c : changed) {
    for (const Target& frontend : c.frontends) by_frontend_.emplace(frontend, &c.live);
    if (c.node_port != 0) by_node_port_.emplace(c.node_port, &c.live);
  }
}

bool StaleFlows::contains(const netlink::Flow& flow) const {
  const Target frontend{flow.original.destination, flow.original.destination_port};
  const Target backend{flow.reply.source, flow.reply.source_port};
  for (auto [it, end] = by_frontend_.equal_range(frontend); it != end; ++it) {
    if (!it->second->contains(backend)) return true;
  }
  const bool is_local = frontend.address.loopback() || local_addresses_.contains(frontend.address);
  for (auto [it, end] = by_node_port_.equal_range(frontend.port); it != end; ++it) {
    // An untranslated flow to one of this host's addresses began before the port had an endpoint.
    const bool missed = is_local && !it->second->empty();
    if ((frontend != backend || missed) && !it->second->contains(backend)) return true;
  }
  return false;
}

Result<std::size_t> delete_stale(netlink::Conntrack& conntrack, bool v6,
                                 const std::vector<UdpFrontends>& changed) {
  SKIFF_TRY(const auto local_addresses, netlink::local_addresses());
  const StaleFlows stale(changed, local_addresses);
  std::size_t count = 0;
  Result<void> removed;
  const auto remove_if_stale = [&](const netlink::Flow& flow) {
    if (!removed || !stale.contains(flow)) return;
    removed = ignore_error(Code::not_found, conntrack.remove(flow));
    ++count;
  };
  SKIFF_CHECK(conntrack.for_each(v6, static_cast<std::uint8_t>(Protocol::udp), remove_if_stale));
  SKIFF_CHECK(removed);
  return count;
}

namespace {

constexpr std::uint8_t kTcp = static_cast<std::uint8_t>(Protocol::tcp);
constexpr std::uint8_t kTcpHeaderSize = 20;

void append_be16(netlink::Bytes& out, std::uint16_t value) {
  out.push_back(static_cast<std::uint8_t>(value >> 8U));
  out.push_back(static_cast<std::uint8_t>(value));
}

// The IP packet of a SYN-ACK from the destination of `tuple` to its source.
netlink::Bytes syn_ack(const netlink::FlowTuple& tuple) {
  constexpr std::uint8_t kHops = 64, kSynAck = 0x12;
  // The kernel fills in the length and checksum of an IPv4 header.
  netlink::Bytes out = tuple.source.v6
                           ? netlink::Bytes{0x60, 0, 0, 0, 0, kTcpHeaderSize, kTcp, kHops}
                           : netlink::Bytes{0x45, 0, 0, 0, 0, 0, 0, 0, kHops, kTcp, 0, 0};
  const std::size_t addresses_offset = out.size();
  for (const IpAddress* address : {&tuple.destination, &tuple.source}) {
    for (const std::uint8_t byte : address->view()) out.push_back(byte);
  }
  append_be16(out, tuple.destination_port);
  append_be16(out, tuple.source_port);
  out.resize(out.size() + 8);  // sequence numbers
  out.push_back(kTcpHeaderSize / 4 << 4);
  out.push_back(kSynAck);
  append_be16(out, 0);  // window
  // RFC 9293 section 3.1: the pseudo-header consists of the addresses, protocol and length.
  std::uint32_t sum = kTcp + kTcpHeaderSize;
  for (std::size_t i = addresses_offset; i < out.size(); i += 2) sum += out[i] * 256U + out[i + 1];
  while (sum > 0xffff) sum = (sum & 0xffffU) + (sum >> 16U);
  append_be16(out, static_cast<std::uint16_t>(~sum));
  append_be16(out, 0);  // urgent pointer
  return out;
}

// Returns the number of connections. Blocking.
//
// Without its conntrack entry, a connection's next packet goes to a live server, which answers with
// a reset. A client that only reads sends no packet, so it is prompted with a SYN-ACK, which it
// must answer with a challenge ACK (RFC 5961 section 4.2). Unlike a plain ACK, a SYN-ACK creates no
// conntrack entry that would exempt the answer from translation.
Result<std::size_t> reset_stale_connections(const ApiServerPort& port) {
  SKIFF_TRY(netlink::Conntrack conntrack, netlink::Conntrack::open());
  const bool v6 = port.frontend.address.v6;
  std::vector<netlink::Flow> found;
  SKIFF_CHECK(conntrack.for_each(v6, kTcp, [&](const netlink::Flow& flow) {
    const Target frontend{flow.original.destination, flow.original.destination_port};
    const Target server{flow.reply.source, flow.reply.source_port};
    if (frontend == port.frontend && !port.live.contains(server)) found.push_back(flow);
  }));
  if (found.empty()) return found.size();
  for (const netlink::Flow& flow : found) {
    SKIFF_CHECK(ignore_error(Code::not_found, conntrack.remove(flow)));
  }
  const UniqueFd raw(::socket(v6 ? AF_INET6 : AF_INET, SOCK_RAW | SOCK_CLOEXEC, IPPROTO_RAW));
  if (!raw) return errno_error(errno, "failed to open a raw socket");
  for (const netlink::Flow& flow : found) {
    const netlink::Bytes packet = syn_ack(flow.original);
    const SocketAddress client = socket_address({flow.original.source, 0});
    // This fails if the client is gone.
    ::sendto(raw.get(), packet.data(), packet.size(), MSG_DONTWAIT, client.data(),
             static_cast<socklen_t>(client.size()));
  }
  return found.size();
}

}  // namespace

Task<void> ApiServerConnections::sync(ApiServerPort port) {
  // The first sync includes servers that left while skiff was not running.
  const bool lost = !known_ || !std::ranges::includes(port.live, known_->live);
  known_ = port;
  if (!lost) co_return;
  const Result<std::size_t> reset =
      co_await env_.blocking->run([&port] { return reset_stale_connections(port); });
  if (!reset) {
    log::warn("proxy", "failed to reset connections to removed API servers",
              {{"error", reset.error()}});
  } else if (*reset > 0) {
    log::info("proxy", "reset connections to removed API servers", {{"connections", *reset}});
  }
}

}  // namespace skiff::proxy
