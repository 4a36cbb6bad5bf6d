// Publishes the ingress proxy's ports in the Node's annotations (proxy_ports.hpp), and reserves
// those that are open (skiff/api/wellknown/reserved_ports.hpp). Without a call to set(), it removes
// the annotations of an earlier run. Use only on the node's strand.
//
// In a local cluster it reserves nothing, because manifests for kind expect all ports to be free.
#pragma once

#include <set>

#include "config/frames.hpp"
#include "skiff/api/controller/node_annotator.hpp"
#include "skiff/features/ingress/proxy_ports.hpp"

namespace skiff::ingress {

class PortPublisher final : public controllers::Controller {
 public:
  // Gets informers, so construct before the factory's start().
  PortPublisher(Env env, client::Client& client, client::InformerFactory& informers,
                std::string node_name);

  // Takes over the reservations of an earlier run. Those that set() does not confirm end some time
  // after start(). Call before user_of().
  Task<void> adopt_reservations();
  // Names the Service or pod that has the port on this node, or returns "".
  std::string user_of(std::uint16_t port) const;
  // Whether the proxy must close an open port that has a user_of().
  bool yields_ports() const;
  // The ports that have other numbers on the host of a local cluster.
  std::vector<MovedPort> moved_ports(WebPorts web) const;
  // Calls `changed` when a port may have got such a user, or has moved. Call before the factory's
  // start().
  void on_change(std::function<void()> changed);

  void start(TaskGroup& group) override;
  void set(std::vector<ProxyPort> ports);

 private:
  void publish();
  Task<void> expire_adopted();

  Env env_;
  std::string node_name_;
  client::TypedInformer<api::corev1::Node> nodes_;
  client::TypedInformer<api::corev1::Service> services_;
  client::TypedInformer<api::corev1::Pod> pods_;  // on this node
  controllers::OwnNodeAnnotator annotator_;
  std::vector<ProxyPort> ports_;
  std::set<std::uint16_t> adopted_;
};

}  // namespace skiff::ingress
