#include "egress/egress.hpp"

#include <linux/netfilter_ipv4.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "network/cluster_network.hpp"
#include "ports/owner_ports.hpp"
#include "skiff/features/localcluster/kind_registry.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::localcluster {
namespace {

using asio::ip::tcp;
using asio::ip::udp;

constexpr std::size_t kMaxHandshakes = 4096;  // the clients of displaced ones must retransmit

// Returns the connection's original destination, before it was redirected here.
std::optional<tcp::endpoint> original_destination(TcpSocket& socket) {
  boost::system::error_code ec;
  tcp::endpoint to = socket.local_endpoint(ec);
  const int level = to.address().is_v6() ? SOL_IPV6 : SOL_IP;  // the option has one number in both
  auto size = static_cast<socklen_t>(to.size());
  if (ec || ::getsockopt(socket.native_handle(), level, SO_ORIGINAL_DST, to.data(), &size) != 0)
    return std::nullopt;
  return to;
}

// In the container image, the ports of owner_ports.hpp are also open on the container's addresses.
// The kernel selects the destination itself as the source of a packet to one of those. If that
// cannot be checked, the result is true, and a connection to another address fails.
bool is_container_address(const Executor& executor, const tcp::endpoint& to) {
  if (to.address().is_v6() || to.address().is_loopback() || !in_container_image()) return false;
  udp::socket probe(executor);
  boost::system::error_code ec;
  probe.connect(udp::endpoint(to.address(), to.port()), ec);
  return ec || probe.local_endpoint(ec).address() == to.address();
}

// Unlike Lease::revoked(), it returns when it is cancelled. That happens for every connection, and
// an exception is expensive.
Task<void> wait_until_revoked(Executor executor, Shares::Lease* lease) {
  asio::steady_timer never(executor, asio::steady_timer::time_point::max());
  lease->on_revoked([&never] { never.cancel(); });
  const ScopeExit forget([lease] { lease->on_revoked(nullptr); });
  boost::system::error_code ignored;
  if (*lease) co_await never.async_wait(error_into(ignored));
}

}  // namespace

EgressProxy::EgressProxy(Env env, const EgressSockets& sockets, Peers& peers,
                         const PortForwarder& forwarder, std::uint16_t registry_port)
    : env_(env),
      peers_(peers),
      forwarder_(forwarder),
      dns_(env, sockets),
      egress_listener_(env.executor, in_family<tcp>(sockets.v6), sockets.tcp),
      gate_(env.executor, sockets.syns),
      registry_port_(registry_port),
      handshake_shares_(kMaxHandshakes, Shares::WhenLargest::replace_oldest),
      admitted_(env.executor),
      tasks_(env.executor) {}

void EgressProxy::start() {
  tasks_.spawn("handshakes", receive_syns());
  tasks_.spawn("expired handshakes", expire_handshakes());
  tasks_.spawn("connections out", accept());
  dns_.start(tasks_);
}

Task<void> EgressProxy::stop() {
  stopping_ = true;
  co_await tasks_.cancel_and_join();
}

void EgressProxy::allow_host_ports(const std::vector<AllowedPort>& ports) {
  host_ports_.clear();
  for (const auto& port : ports) host_ports_.insert(port.number);
}

Task<void> EgressProxy::receive_syns() {
  for (;;) {
    SynGate::Syn syn = co_await gate_.next();
    if (stopping_) co_return;
    const auto [it, inserted] = handshakes_.try_emplace({syn.from, syn.to});
    if (inserted) {
      Shares::Lease lease = handshake_shares_.acquire(syn.to.address().to_string());
      tasks_.spawn("handshake", complete_handshake(std::move(syn), std::move(lease)));
    } else if (it->second.outside) {
      gate_.admit(syn);
    }
  }
}

Task<void> EgressProxy::complete_handshake(SynGate::Syn syn, Shares::Lease lease) {
  const Flow flow(syn.from, syn.to);
  auto outside =
      co_await race_for(connect_outside(syn.to), wait_until_revoked(env_.executor, &lease));
  if (!lease || !outside || !*outside) {
    handshakes_.erase(flow);
    if (lease) gate_.refuse(syn);
    co_return;
  }
  lease.on_revoked([this, flow] { handshakes_.erase(flow); });
  handshakes_[flow] = {std::move(*outside), env_.clock->now(), std::move(lease)};
  admitted_.notify_all();
  gate_.admit(syn);
}

// Closes the outside connections of clients that gave up before the destination answered.
Task<void> EgressProxy::expire_handshakes() {
  constexpr Duration kLifetime = 10s;
  for (;;) {
    while (handshakes_.empty()) co_await admitted_.wait();
    const TimePoint start = env_.clock->now();
    co_await env_.clock->sleep_for(kLifetime);
    std::erase_if(handshakes_, [&](const auto& entry) {
      return entry.second.outside && entry.second.admitted <= start;
    });
  }
}

Task<std::optional<TcpSocket>> EgressProxy::connect_outside(tcp::endpoint to) {
  const IpAddress address = from_asio(to.address());
  const bool to_host = address == host_address(address.v6);
  if (!to_host && !is_outside(address)) co_return std::nullopt;
  std::optional<tcp::endpoint> forwarded;
  if (to_host && !host_ports_.contains(to.port()) &&
      std::ranges::count(registry_aliases_, fmt::to_string(to.port())) != 0) {
    to.port(registry_port_);
  }
  if (to_host && kind_registry_port_ && to.port() == kKindRegistryPort &&
      !host_ports_.contains(to.port())) {
    to.port(*kind_registry_port_);
  }
  const bool to_registry = to_host && to.port() == registry_port_;
  const bool restricted = to_host && !to_registry && !host_ports_.contains(to.port());
  if (restricted) forwarded = forwarder_.find_listener(to.port());
  if (restricted && !forwarded) {
    if (reported_.insert(to.port()).second) {
      log::warn("up", "refused a connection to the host; allow it with skiff up --allow-host-ports",
                {{"port", fmt::to_string(to.port())}});
    }
    co_return std::nullopt;
  }
  std::vector<tcp::endpoint> candidates;
  if (forwarded) {
    candidates.push_back(*forwarded);
  } else if (to_host) {
    candidates.emplace_back(asio::ip::address_v4::loopback(), to.port());
    candidates.emplace_back(asio::ip::address_v6::loopback(), to.port());
  } else {
    candidates.push_back(to);
  }
  for (const tcp::endpoint& candidate : candidates) {
    auto opened = co_await peers_.open_socket(from_asio(candidate.address()), Transport::tcp);
    if (!opened || stopping_) break;
    TcpSocket outside(env_.executor, candidate.protocol(), opened->release());
    boost::system::error_code ec;
    if (to_registry || is_container_address(env_.executor, candidate)) {
      outside.bind({asio::ip::make_address(kRelayedFromNodes), 0}, ec);
      if (ec) break;
    }
    co_await outside.async_connect(candidate, error_into(ec));
    if (stopping_) break;
    if (!ec) co_return std::move(outside);
  }
  co_return std::nullopt;
}

Task<void> EgressProxy::accept() {
  for (;;) {
    boost::system::error_code ec;
    TcpSocket socket = co_await egress_listener_.async_accept(error_into(ec));
    if (ec == asio::error::operation_aborted || stopping_) co_return;
    if (ec) {  // too many open files: some will close
      co_await env_.clock->sleep_for(100ms);
      continue;
    }
    const Flow flow(socket.remote_endpoint(ec),
                    original_destination(socket).value_or(tcp::endpoint()));
    auto it = handshakes_.find(flow);
    // NAT changes the source port if a recent connection to another destination had the same one.
    // Unused connections to one destination are interchangeable.
    if (it == handshakes_.end() || !it->second.outside) {
      it = std::ranges::find_if(handshakes_, [&](const auto& entry) {
        return entry.second.outside && entry.first.second == flow.second;
      });
    }
    if (it == handshakes_.end()) {
      socket.set_option(asio::socket_base::linger(true, 0), ec);  // closes with a reset
      continue;
    }
    relay(tasks_, std::move(socket), std::move(*it->second.outside));
    handshakes_.erase(it);
  }
}

}  // namespace skiff::localcluster
