// Forwards host ports into a local cluster: the API server's, the Ingress ports, and the TCP and
// UDP ports that Services, pods and Gateways open on the nodes.
//
// HostPorts chooses their numbers on the host. The cluster's file `ports` lists the open ones, and
// so does the node annotation wellknown::kForwardedPorts. An object whose port has another number
// on the host gets an Event.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "cluster/init_client.hpp"
#include "ports/host_ports.hpp"
#include "ports/port_plan.hpp"
#include "skiff/api/client/informer.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"

namespace skiff::localcluster {

class PortForwarder {
  struct Listener;

 public:
  // A port that is forwarded until this is destroyed.
  class Relay {
   public:
    explicit Relay(std::shared_ptr<Listener> listener) : listener_(std::move(listener)) {}
    Relay(const Relay&) = delete;
    Relay& operator=(const Relay&) = delete;
    ~Relay();

   private:
    std::shared_ptr<Listener> listener_;
  };

  PortForwarder(Env env, InitClient& init_client, HostPorts& host_ports, std::string address,
                std::string file);
  ~PortForwarder();

  // Opens the API server's port. After a failure, nothing is open.
  Result<void> open_api_port(std::uint16_t port);
  // Opens the other ports that are known from the settings. Fails if a published port is
  // unavailable. `service_proxy_address` is only listed with them.
  Result<void> start(const LocalClusterSettings& settings, std::string service_proxy_address);
  // Opens and closes ports as objects change. Call it again after adding nodes. `client` must
  // outlive this.
  void watch(client::Client& client, const LocalClusterSettings& settings);
  // Forwards a port of one of the cluster's own loopback addresses, which is neither recorded nor
  // listed.
  Result<std::unique_ptr<Relay>> open_relay(const std::string& address, ClusterPort on_host,
                                            const PortTarget& target);
  // Call it whenever the first Node changes.
  void follow_ingress_proxy(const api::Value& node);
  // For a Node that was deleted and created again.
  void annotate_again();
  // Where a TCP port is forwarded from, by its number on the host, or else in the cluster.
  std::optional<asio::ip::tcp::endpoint> find_listener(std::uint16_t number) const;
  // Ends all connections; before the destructor.
  Task<void> stop();

 private:
  struct UdpFlow;
  struct PortOwner {
    PortPlan plan;
    client::ObjectPtr object;                      // null for the settings
    std::map<ClusterPort, std::string> announced;  // the latest Event about each port
  };
  using ListenerPtr = std::shared_ptr<Listener>;

  void forward(ClusterPort port, HostSockets sockets, const PortTarget& target);
  ListenerPtr listen(ClusterPort port, HostSockets sockets, const PortTarget& target);
  void relay_proxy_ports();
  Result<void> open_mappings(int node);
  void add_informer(client::Client& client, client::Ref ref, std::string field_selector,
                    PortPlan (*ports_of)(const api::Value& object));
  void reconcile();
  void write_file() const;
  api::Value node_annotations() const;
  void record_events();
  Task<void> repeat_events();
  Task<void> annotate_node(client::Client* client);
  Task<void> serve_tcp(ListenerPtr listener);
  Task<void> forward_inbound(TcpSocket outside, PortTarget target);
  Task<void> serve_udp(ListenerPtr listener);
  Task<void> return_datagrams(ListenerPtr listener, asio::ip::udp::endpoint client,
                              std::shared_ptr<UdpFlow> flow);

  Env env_;
  InitClient& init_client_;
  HostPorts& host_ports_;
  std::string address_;
  std::string file_;
  std::string service_proxy_address_;
  LocalClusterSettings settings_;  // those of start()
  bool stopping_ = false;
  bool ingress_enabled_ = false;
  std::int64_t watched_nodes_ = 0;
  std::map<std::string, PortOwner> owners_;  // by object UID; "" for those from the settings
  std::multimap<ClusterPort, ListenerPtr> listeners_;
  std::vector<std::unique_ptr<client::Informer>> informers_;
  std::map<std::string, std::uint16_t> ingress_ports_;  // "http" and "https", in the cluster
  std::set<ClusterPort> proxy_ports_;  // that the Ingress proxy has open on the first node
  std::string loopback_address_;       // of that node; "" if the host has a route to it
  // On that address, by the port's numbers in the cluster and on the host.
  std::map<std::pair<ClusterPort, std::uint16_t>, std::unique_ptr<Relay>> proxy_relays_;
  std::unique_ptr<client::EventRecorder> events_;
  api::Value annotated_;  // what was last written to the Node
  Signal changed_;
  TaskGroup tasks_;
};

}  // namespace skiff::localcluster
