// The node components of a server or agent: images, sandboxes, pod network, kubelet, service proxy.
#pragma once

#include <memory>
#include <string>

#include "skiff/api/controller/controller.hpp"
#include "skiff/lib/linux/ranges.hpp"
#include "skiff/node/dns/dns.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "skiff/node/network/cni.hpp"
#include "skiff/node/network/cni_plugin.hpp"
#include "skiff/node/network/host_firewall.hpp"
#include "skiff/node/network/network.hpp"
#include "skiff/node/network/policies.hpp"
#include "skiff/node/network/routes.hpp"
#include "skiff/node/proxy/proxy.hpp"
#include "skiff/program/agent/component_pods.hpp"
#include "skiff/program/agent/pod_cidr.hpp"
#include "skiff/program/agent/problems.hpp"
#include "skiff/program/agent/test_pods.hpp"
#include "skiff/program/agent/worker_options.hpp"
#include "skiff/program/daemon/exit_stack.hpp"
#include "skiff/program/joining/credentials.hpp"

namespace skiff::daemon {
class Scrubber;
}

namespace skiff::agent {

class ImagePreload;

struct WorkerAddresses {
  // The node's addresses if it has no other link. They are assigned to the pod bridge.
  std::vector<netlink::IpAddress> node_addresses;
  bool node_ip_detected = false;  // of a server, which then publishes its other addresses
  std::vector<netlink::IpAddress> server_addresses;  // of an agent: those in --server
  std::string cluster_dns;  // with --kubeconfig: the address of the Service kube-dns, or ""
};

class Worker {
 public:
  // `client` writes as this node. `informer_client`, if given, replaces it for the informers that
  // the components share: Services, EndpointSlices, Nodes and NetworkPolicies. All outlive this.
  // The files of `options` must be loaded.
  // `exits` owns this, and stops it. Pods then keep running.
  Worker(Env env, daemon::ExitStack& exits, const daemon::NodeOptions& node, WorkerOptions options,
         WorkerAddresses addresses, client::Client& client,
         client::Client* informer_client = nullptr);
  ~Worker();

  // Creates the enabled components that the host supports, and logs those it does not.
  Task<Result<void>> make(const joining::KubeletIdentity& identity);
  // All tasks of `group` are stopped with the components.
  Task<Result<void>> start(TaskGroup& group);
  // Call after make(), on the scrubber's strand. The scrubber must stop before the components.
  void add_scrubbed_files(daemon::Scrubber& scrubber);
  // Gracefully terminates pods, or does so if the host is shutting down.
  Task<void> kill_pods();
  Task<void> kill_pods_on_host_shutdown();
  void set_identity(const joining::KubeletIdentity& identity);
  // Null if the host cannot run pods, and during a restart. Valid until the caller suspends.
  kubelet::Kubelet* running_kubelet() noexcept { return kubelet_.get(); }
  // The UIDs of the pods that have a sandbox, without static pods. Call after make().
  std::set<std::string> running_pods() const;
  NodeProblems& problems() noexcept { return problems_; }

 private:
  struct FeatureController {
    void create();
    controllers::ControllerDescriptor descriptor;
    controllers::Context context;
    std::unique_ptr<controllers::Controller> instance;
  };

  static constexpr const char* kRestartAdvice =
      "run skiff check on that node, remove the cause and restart skiff";

  Result<void> detect_nftables();
  bool uses_userspace_proxy() const;
  void watch_server_addresses();
  void make_proxy();
  Result<void> make_dns();
  void make_feature_controllers();
  Task<Result<void>> make_network();
  Task<void> make_extensible_network();
  Task<void> make_cni_network();
  void add_network_annotations(kubelet::Options& kubelet) const;
  network::PodNetwork* pod_network() const;  // null: there is none
  std::set<std::string> sandbox_ids() const;
  Task<Result<void>> open_network(netlink::Ranges ranges);
  Task<Result<void>> make_kubelet(const joining::KubeletIdentity& identity);
  Task<Result<void>> open_images();
  Task<Result<void>> make_runtime();  // leaves runtime_ null if the host cannot run containers
  bool uses_cri() const { return !options_.runtime_socket.empty(); }
  // The node is only a kubelet and a container runtime, in another distribution.
  bool kubelet_only() const { return options_.kubelet.upstream_cluster; }
  runtime::ImageService& node_images() { return cri_images_ ? *cri_images_ : *images_; }
  static Result<void> check_checkpoint_formats(const std::string& data_dir);  // blocks
  static void discard_damaged_checkpoints(const std::string& data_dir);       // blocks
  Task<Result<void>> scrub_checkpoints();
  void create_kubelet();
  void add_problem_sources();
  void make_test_pods(std::string image);
  Task<Result<void>> start_kubelet(TaskGroup* parent);
  Task<void> stop_kubelet();

  Env env_;
  daemon::ExitStack& exits_;
  const daemon::NodeOptions& node_;
  WorkerOptions options_;
  WorkerAddresses addresses_;
  client::Client& client_;
  client::InformerFactory informers_;
  NodeProblems problems_;
  bool nftables_ = true;                               // the host supports nftables
  std::unique_ptr<ImagePreload> preload_;              // once the image store is open
  network::AddressMap server_aliases_;                 // see Proxy::set_apiserver_aliases()
  std::unique_ptr<NodeComponentPods> component_pods_;  // with --pod-network cni
  std::unique_ptr<runtime::ImageStore> images_;
  std::unique_ptr<runtime::ImageService> cri_images_;  // used in place of images_
  std::unique_ptr<runtime::Runtime> runtime_;
  std::unique_ptr<network::Network> network_;
  std::unique_ptr<network::ExtensibleNetwork> extensible_network_;  // in front of network_
  std::unique_ptr<network::CniNetwork> cni_;  // replaces the built-in network, routes and policies
  std::unique_ptr<network::PodNetwork> cri_network_;      // a CRI runtime calls the plugins itself
  std::unique_ptr<network::PodNetwork> wrapped_network_;  // of WorkerOptions::wrap_pod_network
  std::unique_ptr<network::RouteController> routes_;
  std::unique_ptr<network::PolicyController> policies_;
  std::unique_ptr<network::HostFirewall> firewall_;
  std::unique_ptr<PodCidr> pod_cidr_;
  std::unique_ptr<proxy::Proxy> proxy_;
  std::unique_ptr<dns::Server> dns_;
  std::vector<FeatureController> feature_controllers_;
  std::shared_ptr<TestPods> test_pods_;
  std::unique_ptr<kubelet::Kubelet> kubelet_;
};

}  // namespace skiff::agent
