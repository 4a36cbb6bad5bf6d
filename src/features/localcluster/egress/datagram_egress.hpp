// Egress for UDP and ping: relays each flow of a local cluster through a socket of the supervisor.
//
// The bridge's namespace redirects UDP for the outside to one socket, and connection tracking knows
// where each datagram was going. The kernel thus handles fragments, segmentation offload and the
// source of replies. It would answer a redirected ping itself, so those come from a packet socket.
#pragma once

#include <boost/asio/ip/udp.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <map>

#include "cluster/init_client.hpp"
#include "egress/ip_packet.hpp"
#include "egress/peers.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::localcluster {

// Opens a socket that receives the unfragmented ICMP echo requests that arrive on `interface`.
Result<UniqueFd> open_ping_socket(const char* interface, bool v6);

class DatagramEgress {
 public:
  // For one IP family. `peers` outlives this.
  DatagramEgress(Env env, const EgressSockets& sockets, Peers& peers);
  void start();
  Task<void> stop();  // before the destructor

 private:
  using Endpoint = asio::ip::udp::endpoint;
  struct Flow;
  using FlowPtr = std::shared_ptr<Flow>;
  // A client's address and port, which connection tracking keeps unique among UDP flows. For a
  // ping, its identifier takes the place of the port, and the destination is set.
  using Key = std::pair<Endpoint, std::optional<IpAddress>>;

  Task<void> serve_udp();
  Task<void> serve_pings();
  // Returns the flow of `key` to `to`, which may be a new one.
  FlowPtr flow_for(const Key& key, const Endpoint& to);
  // Opens the socket of a new flow, and sends what waits for it.
  Task<bool> connect(Key key, FlowPtr flow);
  UniqueFd open_echo_socket(Flow& flow);
  Task<void> run_flow(Key key, FlowPtr flow);
  Task<void> wait_until_idle(FlowPtr flow);
  Task<void> return_replies(Key key, FlowPtr flow);
  void return_echo(const Key& key, const Flow& flow, std::string_view reply);

  Env env_;
  Peers& peers_;
  asio::ip::udp::socket udp_;
  UniqueFd conntrack_;
  PacketSocket pings_;
  Shares shares_;  // by destination, because nodes masquerade their pods
  std::map<Key, FlowPtr> flows_;
  std::string buffer_;  // holds nothing across a suspension
  bool stopping_ = false;
  bool reported_ping_failure_ = false;
  TaskGroup tasks_;
};

}  // namespace skiff::localcluster
