// Runs a node's component pods, and tells the components when a pod's network changes. Use only on
// the event loop.
#pragma once

#include <map>

#include "skiff/api/controller/component_pods.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/node/network/pod_network.hpp"

namespace skiff::agent {

// The kubelet uses this in place of the pod network, to which it passes every call on.
class NodeComponentPods final : public controllers::ComponentPods, public network::PodNetwork {
 public:
  NodeComponentPods(Env env, std::string node_name) : env_(env), node_name_(std::move(node_name)) {}

  sys::PodNamespace& add(const Spec& spec) override;
  std::vector<std::string> manifests() const;
  // Call before the following. `network` outlives this.
  void set_network(network::PodNetwork& network) { network_ = &network; }

  bool ready() const noexcept override { return network_->ready(); }
  Task<Result<void>> wait_ready() override { return network_->wait_ready(); }
  std::string not_ready_reason() const override { return network_->not_ready_reason(); }
  Task<Result<network::PodAddress>> attach(network::Sandbox sandbox) override;
  Task<Result<void>> detach(std::string sandbox_id) override;

 private:
  struct Pod {
    explicit Pod(Executor executor) : name_space(std::move(executor)) {}
    std::string manifest, sandbox_id;
    sys::PodNamespace name_space;
  };

  Env env_;
  std::string node_name_;
  network::PodNetwork* network_ = nullptr;
  std::map<std::string, Pod> pods_;  // by the pod's name
};

// The program of runtime::kPauseImage, which waits for SIGTERM. Returns the exit code.
inline constexpr const char* kPauseCommand = "pause-container";
int pause_container_main(std::vector<std::string> args);

}  // namespace skiff::agent
