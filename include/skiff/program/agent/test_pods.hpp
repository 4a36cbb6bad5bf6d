// Short-lived pods with which `skiff status` and `skiff check` measure a node. They have a real
// sandbox, container and network attachment, but no API object unless a CNI plugin may need one.
// See docs/internals/node.md.
//
// The kubelet serves these paths to those who may create and delete `nodes/proxy`:
//
//   POST   /test-pods?source=IP    starts one, and returns a TestPodInfo; with outside=true, that
//                                  includes its OutsideTargets
//   POST   /test-pods/ID           runs the ProbeRequest in the body, once; returns its results
//   DELETE /test-pods/ID
//   POST   /test-pods/host         runs a ProbeRequest from the node itself, without a pod
//
// 405 means that this node cannot run test pods, 429 that it has too many, and 500 that it failed.
// Use only on the event loop.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "skiff/lib/http/server.hpp"
#include "skiff/node/network/pod_network.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "skiff/program/agent/probes.hpp"

namespace skiff::agent {

// What pods should reach beyond their node.
struct OutsideTargets {
  std::vector<Probe> probes;  // of gateways and nameservers; each passes from the node itself
  std::vector<netlink::IpAddress> nameservers;  // upstream of cluster DNS; none if air-gapped

  void json_fields(api::JsonFields& f);
};

// A test pod, and what it should be able to reach on its node.
struct TestPodInfo {
  std::string id;
  std::vector<netlink::IpAddress> addresses;  // none if the node has no pod network
  // Why a CNI plugin did not attach it.
  std::string cni_error;
  bool has_cni_plugin = false;                  // instead of the built-in network
  std::vector<netlink::IpAddress> dns_servers;  // the built-in ones
  std::string cluster_domain;
  std::vector<netlink::IpAddress> host_addresses;  // at which the node's ports are open
  bool has_service_proxy = false;
  // The cluster IPs and the port of a Service for its kEchoPort, which only its own node serves.
  std::vector<netlink::IpAddress> service_addresses;
  std::uint16_t service_port = 0;
  // The request's `source`, from which the server sees the node connect, is not the node's own.
  bool behind_nat = false;
  std::string ca_pem;
  std::optional<OutsideTargets> outside;

  void json_fields(api::JsonFields& f);
};

inline constexpr const char* kTestPodNamespace = "kube-system";
inline std::string test_pod_name(const std::string& id) { return "skiff-test-pod-" + id; }

class TestPods final : public http::Handler {
 public:
  struct Options {
    network::PodNetwork* network = nullptr;  // may be null
    bool uses_cni = false;
    // Returns the image that has this program as /skiff; not_found if there is none.
    std::function<Task<Result<runtime::Image>>()> image;
    // Returns the members of a TestPodInfo that describe the node.
    std::function<TestPodInfo()> describe_node = [] { return TestPodInfo(); };
    std::function<Task<OutsideTargets>()> find_outside;  // may be empty
    // The kubelet's directory of pods, in which each gets a volume; "" for none.
    std::string pods_dir;
    // Tries what other pods need and a test pod does not. May be empty.
    std::function<Task<Result<void>>()> check_node;
    // Called before a pod gets its addresses, once it has them, and after its removal. May be
    // empty.
    std::function<Task<void>(const TestPodInfo*)> on_create, on_attached;
    std::function<Task<void>(std::string id)> on_removed;
    std::string apparmor;   // as in runtime::SecurityContext
    bool uses_cri = false;  // that runtime does not have the image, so the program is mounted
  };

  // `runtime` and `options.network` outlive this.
  TestPods(Env env, runtime::Runtime& runtime, Options options);

  // Returns once the pod's program has answered a probe. Fails with method_not_allowed if this
  // program cannot run in a container, and with too_many_requests.
  Task<Result<TestPodInfo>> create();
  // Removes the pods that their clients have left behind. Runs until cancelled.
  Task<void> remove_expired();
  // After a crash, the kubelet removes them as orphans instead.
  Task<void> remove_pods();
  bool contains(const std::string& id) const { return pods_.contains(id); }

  // The kubelet has authorized the request.
  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  struct Pod {
    TimePoint expires;
    std::string container_id = "";  // "" unless it is waiting for a ProbeRequest
  };

  Task<Result<api::Value>> serve(const http::Request* request);
  Task<Result<std::string>> start(runtime::Image image, TestPodInfo* info);
  Task<Result<void>> attach(std::string sandbox_id, TestPodInfo* info);
  Task<Result<api::Value>> run_probes(std::string container_id, ProbeRequest request,
                                      std::string file_to_write = "");
  Task<Result<void>> remove(std::string id);

  Env env_;
  runtime::Runtime& runtime_;
  Options options_;
  std::map<std::string, Pod> pods_;  // by ID, which is the sandbox's pod UID
  std::uint8_t next_service_ = 0;    // wraps around
  Signal added_;
};

// The file that images of this program contain: `own_path`, except in builds with sanitizers.
std::string demo_executable(std::string own_path);

}  // namespace skiff::agent
