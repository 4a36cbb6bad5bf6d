// Answers the DNS queries of a local cluster's nodes as the host's resolver would.
#pragma once

#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/ip/udp.hpp>

#include "cluster/init_client.hpp"
#include "network/host_names.hpp"
#include "skiff/lib/base/shares.hpp"

namespace skiff::localcluster {

// Use only on the strand of `env`.
class DnsProxy {
 public:
  // Without `names`, it only relays to the nameservers of /etc/resolv.conf.
  DnsProxy(Env env, const EgressSockets& sockets, std::optional<HostNames> names = HostNames());
  // Runs in `tasks`, which is joined before the destructor.
  void start(TaskGroup& tasks);

 private:
  Task<void> receive_datagrams(TaskGroup* tasks);
  Task<void> answer_datagram(std::string query, asio::ip::udp::endpoint from, Shares::Lease lease);
  Task<void> accept(TaskGroup* tasks);
  Task<void> answer_stream(asio::ip::tcp::socket socket, Shares::Lease lease);
  Task<std::string> forward(std::string query);

  Env env_;
  std::optional<HostNames> names_;
  dns::Relay relay_;
  asio::ip::tcp::acceptor listener_;
  asio::ip::udp::socket socket_;
  Shares queries_;  // by node
};

}  // namespace skiff::localcluster
