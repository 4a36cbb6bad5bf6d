// Egress for a local cluster: proxies TCP connections and DNS queries of its nodes and pods from
// outside its namespaces. No other traffic leaves.
#pragma once

#include <boost/asio/ip/udp.hpp>

#include "localcluster/init_client.hpp"

namespace skiff::app {

class EgressProxy {
 public:
  EgressProxy(Env env, const InitClient& inside);
  ~EgressProxy();
  void start();
  Task<void> stop();  // before the destructor

 private:
  Task<void> accept(asio::ip::tcp::acceptor* listener, bool questions);
  Task<void> forward_outbound(TcpSocket inside, asio::ip::tcp::endpoint to);
  Task<void> serve_dns();
  Task<void> forward_query(std::string query, asio::ip::udp::endpoint from);

  Env env_;
  bool stopping_ = false;
  asio::ip::tcp::acceptor connections_;
  asio::ip::tcp::acceptor tcp_queries_;
  asio::ip::udp::socket questions_;
  TaskGroup tasks_;
};

}  // namespace skiff::app
