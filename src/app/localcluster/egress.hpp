// Egress for a local cluster: proxies TCP connections and DNS queries of its nodes and pods from
// outside its namespaces. No other traffic leaves.
#pragma once

#include <boost/asio/ip/udp.hpp>

#include "localcluster/init_client.hpp"

namespace skiff::app {

class Outbound {
 public:
  Outbound(Env env, const Inside& inside);
  ~Outbound();
  void start();
  Task<void> stop();  // before the destructor

 private:
  Task<void> accept(asio::ip::tcp::acceptor* door, bool questions);
  Task<void> lead_out(TcpSocket inside, asio::ip::tcp::endpoint to);
  Task<void> take_questions();
  Task<void> ask(std::string question, asio::ip::udp::endpoint from);

  Env env_;
  bool stopping_ = false;
  asio::ip::tcp::acceptor connections_;
  asio::ip::tcp::acceptor long_questions_;
  asio::ip::udp::socket questions_;
  TaskGroup tasks_;
};

}  // namespace skiff::app
