// Lets the host's HTTP clients reach every Service through one port, by a name that browsers and
// curl resolve to 127.0.0.1 without any setup:
//
//   http://[PORT.]SERVICE.NAMESPACE.svc.localhost:9880/
//
// PORT is a name or number, and defaults to the Service's first TCP port. A connection's first
// request chooses the Service; requests are relayed unchanged. Like the registry, it admits
// only root and the cluster's owner, and no requests of other sites' web pages.
#pragma once

#include "cluster/init_client.hpp"
#include "ports/host_ports.hpp"
#include "ports/owner_ports.hpp"
#include "skiff/api/client/http_client.hpp"

namespace skiff::localcluster {

// Its name among a cluster's forwarded addresses.
inline constexpr const char* kServiceProxyName = "*.svc.localhost";

class ServiceProxy {
 public:
  static constexpr std::uint16_t kFirstPort = 9880;

  // `init_client` outlives this.
  ServiceProxy(Env env, InitClient& init_client, uid_t owner);

  void listen(HostSockets sockets);
  // Serves connections in `group`, which must end before *this and `client`.
  void start(TaskGroup& group, client::Client& client);
  // Call it before cancelling the group, so that no further task is started there.
  void close();

 private:
  struct Connection;

  Task<void> accept(asio::ip::tcp::acceptor* acceptor);
  Task<void> serve(TcpSocket outside);
  Task<Result<void>> check_peer(const TcpSocket* outside);
  // Reads the header of the first request, and connects to its Service.
  Task<Result<void>> connect(Connection* connection);

  Env env_;
  InitClient& init_client_;
  OwnerCheck owner_;
  std::vector<asio::ip::tcp::acceptor> acceptors_;
  TaskGroup* tasks_ = nullptr;
  client::Client* client_ = nullptr;
};

}  // namespace skiff::localcluster
