// Pod networking through third-party CNI plugins such as Cilium, Calico, flannel and Multus.
// Follows the Container Network Interface specification (0.1.0 to 1.1.0) and conventions, with the
// arguments that Kubernetes runtimes add.
//
// A sandbox is recorded on disk before the first plugin is called, and the record is removed after
// the last plugin has released it. Addresses therefore do not leak after a crash, reboot or
// configuration change.
//
// Use only on the node's strand. Plugins may be slow and are run from dedicated threads.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/node/network/pod_network.hpp"

namespace skiff::network {

struct CniOptions {
  std::string config_dir;                // the first valid file by name is used
  std::vector<std::string> plugin_dirs;  // search path for plugin binaries
  std::string state_dir;                 // a file for each attached sandbox
  bool host_ports = false;       // pass host ports to the plugins, when the service proxy is off
  bool v6_first = false;         // dual-stack: a pod's primary address is IPv6
  bool extends_builtin = false;  // use only a configuration that leads to the built-in network
};

class CniNetwork final : public PodNetwork {
 public:
  CniNetwork(Env env, CniOptions options);
  ~CniNetwork() override;

  // Loads the configuration and finds stale sandboxes: those attached by an earlier run that are
  // not in `live`. Call first.
  Task<void> open(std::set<std::string> live);
  // Spawns the task that detaches stale sandboxes and retries failed detach() calls until they
  // succeed. *this must outlive the group.
  void start(TaskGroup& group);

  // Whether attach() has been called for the sandbox, and no detach() has succeeded since.
  Task<bool> has_record(std::string sandbox_id);

  bool ready() const noexcept override;  // there is a usable configuration
  Task<Result<void>> wait_ready() override;
  std::string not_ready_reason() const override;
  // Fails with unavailable and the plugin's message. detach() cleans up after a failure.
  Task<Result<PodAddress>> attach(Sandbox sandbox) override;
  Task<Result<void>> detach(std::string sandbox_id) override;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::network
