#include "egress/peers.hpp"

#include <sys/socket.h>

#include "egress/ip_packet.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/descriptor_passing.hpp"

namespace skiff::localcluster {
namespace {

constexpr Duration kPeerTimeout = 10s;  // a paused cluster does not answer

}  // namespace

Peers::Peers(Env env, InitClient& init_client, UniqueFd reservation, uid_t owner)
    : env_(env),
      init_client_(init_client),
      acceptor_(env.executor, asio::local::stream_protocol(), reservation.release()),
      owner_(owner) {}

void Peers::start(TaskGroup& tasks) { tasks.spawn("peers", accept(&tasks)); }

void Peers::join(std::string network) {
  network_ = std::move(network);
  reported_.clear();
}

// Root's supervisor may act for another user, and says so in its request.
bool Peers::is_owner(Connection& connection) const {
  ucred other{};
  socklen_t size = sizeof other;
  return ::getsockopt(connection.native_handle(), SOL_SOCKET, SO_PEERCRED, &other, &size) == 0 &&
         (other.uid == 0 || other.uid == owner_);
}

std::string Peers::request_for(SocketKind kind) const {
  return fmt::format("{} {} {}", kind.name(), owner_, network_);
}

Task<Result<UniqueFd>> Peers::open_socket(IpAddress to, Transport transport) {
  const SocketKind kind{transport, to.v6};
  if (const std::optional<ClusterNetwork> other = ClusterNetwork::containing(to)) {
    Connection peer(env_.executor);
    const std::string name = '\0' + other->reservation_name();
    boost::system::error_code ec;
    co_await peer.async_connect(name, error_into(ec));
    if (!ec && is_owner(peer)) {
      if (network_.empty()) co_return refusal(*other);
      auto socket = co_await race_for(ask(&peer, kind), env_.clock->sleep_for(kPeerTimeout));
      if (!socket) co_return unavailable("the other cluster does not answer");
      if (!*socket) co_return refusal(*other);
      co_return std::move(*socket);
    }
    // Without a route to that cluster, the address can be one of the host's network.
    if (other->has_host_link()) co_return refusal(*other);
  }
  co_return kind.open();
}

Task<UniqueFd> Peers::ask(Connection* peer, SocketKind kind) {
  const std::string request = request_for(kind);
  boost::system::error_code ec;
  co_await peer->async_send(asio::buffer(request), error_into(ec));
  if (!ec) co_await peer->async_wait(Connection::wait_read, error_into(ec));
  char byte = 0;
  sys::ReceivedBytes reply =
      sys::receive_with_descriptors(peer->native_handle(), {&byte, 1}, 1, MSG_DONTWAIT);
  co_return reply.descriptors.empty() ? UniqueFd() : std::move(reply.descriptors.front());
}

Error Peers::refusal(const ClusterNetwork& other) {
  if (reported_.insert(other.number).second) {
    log::warn("up", "refused a connection to another cluster; give both the same --network",
              {{"range", other.range().to_string()}});
  }
  return {Code::forbidden, "the address belongs to another cluster"};
}

Task<void> Peers::accept(TaskGroup* tasks) {
  for (;;) {
    boost::system::error_code ec;
    Connection peer = co_await acceptor_.async_accept(error_into(ec));
    if (ec == asio::error::operation_aborted) co_return;
    if (ec) {  // too many open files: some will close
      co_await env_.clock->sleep_for(100ms);
    } else if (!network_.empty() && is_owner(peer)) {
      tasks->spawn("peer", answer(std::move(peer)));
    }
  }
}

Task<void> Peers::answer(Connection peer) {
  constexpr std::size_t kMaxRequestBytes = 256;  // the kernel does not divide so few
  std::string request(kMaxRequestBytes, '\0');
  boost::system::error_code ignored;
  request.resize(co_await peer.async_receive(asio::buffer(request), error_into(ignored)));
  for (const SocketKind kind : SocketKind::all()) {
    if (network_.empty() || request != request_for(kind)) continue;
    const Result<UniqueFd> inside = co_await init_client_.open_socket(kind);
    if (inside) sys::send_with_descriptors(peer.native_handle(), "+", std::array{inside->get()});
  }
}

bool is_outside(const IpAddress& address) {
  // These include ::1, and the forms of IPv4 addresses that an IPv6 socket connects to.
  static const Prefix kReserved = *Prefix::parse("::/80");
  if (address.v6 && (kReserved.contains(address) || address.v6_link_local())) return false;
  return !address.loopback() && !address.unspecified() && !to_asio(address).is_multicast() &&
         address != host_address(address.v6) &&
         !cluster_network(address.v6).range().contains(address);
}

}  // namespace skiff::localcluster
