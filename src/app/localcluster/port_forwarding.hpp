// Forwards host ports into a local cluster: the API's, and one for every TCP port that a Service of
// type NodePort or LoadBalancer opens on the nodes.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "localcluster/init_client.hpp"
#include "skiff/client/informer.hpp"

namespace skiff::app {

class DeskPorts {
 public:
  // `file` is rewritten whenever something changes: one line a port, "SERVICE HOST:PORT".
  DeskPorts(Env env, Inside& inside, std::string address, std::string file);
  ~DeskPorts();

  // Fails when the port is taken.
  Result<void> open_api(std::uint16_t port);
  // From now on opens and closes ports as Services come and go. A port that is taken on this
  // machine is replaced by one that is free. `client` outlives this.
  void follow_services(client::Client& client);
  // Ends all connections; before the destructor.
  Task<void> stop();

 private:
  struct Door;
  Result<std::uint16_t> open(const std::string& name, std::uint16_t wanted, std::uint16_t inside);
  Task<void> serve(Door* door);
  Task<void> lead_in(TcpSocket outside, std::uint16_t port);
  void look_at(const std::string& service, const api::Object* object);
  void write_file() const;

  Env env_;
  Inside& inside_;
  std::string address_;
  std::string file_;
  bool stopping_ = false;
  std::unique_ptr<client::Informer> services_;
  TaskGroup tasks_;
  std::map<std::string, std::unique_ptr<Door>> doors_;  // by "namespace/service:port"
};

}  // namespace skiff::app
