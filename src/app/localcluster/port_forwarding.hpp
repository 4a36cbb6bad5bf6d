// Forwards host ports into a local cluster: the API's, and one for every TCP port that a Service of
// type NodePort or LoadBalancer opens on the nodes.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "localcluster/init_client.hpp"
#include "skiff/client/informer.hpp"

namespace skiff::app {

class PortForwarder {
 public:
  // `file` is rewritten whenever something changes: one line a port, "SERVICE HOST:PORT".
  PortForwarder(Env env, InitClient& inside, std::string address, std::string file);
  ~PortForwarder();

  // Fails when the port is taken.
  Result<void> open_api(std::uint16_t port);
  // From now on opens and closes ports as Services come and go. A port that is taken on this
  // machine is replaced by one that is free. `client` outlives this.
  void watch_services(client::Client& client);
  // Ends all connections; before the destructor.
  Task<void> stop();

 private:
  struct ForwardedPort;
  Result<std::uint16_t> open(const std::string& name, std::uint16_t wanted, std::uint16_t inside);
  Task<void> serve(ForwardedPort* listener);
  Task<void> forward_inbound(TcpSocket outside, std::uint16_t port);
  void inspect(const std::string& service, const api::Object* object);
  void write_file() const;

  Env env_;
  InitClient& init_client_;
  std::string address_;
  std::string file_;
  bool stopping_ = false;
  std::unique_ptr<client::Informer> services_;
  TaskGroup tasks_;
  std::map<std::string, std::unique_ptr<ForwardedPort>> listeners_;  // by "namespace/service:port"
};

}  // namespace skiff::app
