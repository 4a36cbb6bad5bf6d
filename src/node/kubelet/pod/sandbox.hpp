// A pod's sandbox and its network. A sandbox that dies is retired and replaced. Use on the event
// loop.
#pragma once

#include <string>
#include <vector>

#include "pod/container_records.hpp"

namespace skiff::kubelet {

class PodSandbox {
 public:
  explicit PodSandbox(ManagedPod& pod) : pod_(pod), ctx_(pod.context()) {}

  // The current sandbox, which may have died; "" if there is none.
  const std::string& id() const noexcept { return id_; }
  bool exists() const noexcept { return !id_.empty(); }
  // Whether containers can start: the sandbox runs and has its network.
  bool ready() const;
  // Both are "" with hostNetwork. The second is of the other family, or "".
  const std::string& ip() const noexcept { return ip_; }
  const std::string& second_ip() const noexcept { return second_ip_; }
  // Where probes and hooks reach the pod.
  const std::string& probe_address() const;

  // Takes over a sandbox that an earlier kubelet left. The latest attempt becomes the current one.
  void adopt(const runtime::SandboxStatus& sandbox);
  // Once after adopt(), reattaches the network of a sandbox that still runs and returns true. If
  // attaching fails, the sandbox does not become ready().
  Task<bool> restore();

  // Requires that none exists. Failures are also reported as Events.
  Task<Result<void>> create();
  // Stops the current sandbox, whose containers have stopped, and releases its address. It is not
  // removed while it has one of the newest instances in `containers`.
  Task<Result<void>> retire(const ContainerRecords* containers);
  // The same for a pod that has ended; the sandbox stays current. Returns false after a failure.
  Task<bool> stop();
  // Removes all sandboxes of the pod, with their containers. Returns false if any is left.
  Task<bool> remove_with_containers();

 private:
  Task<Result<runtime::SandboxConfig>> make_config();
  Task<Result<void>> run();
  Task<Result<void>> attach_network();
  Task<Result<void>> detach_network(std::string id);
  Task<Result<void>> enforce_network_policies(network::PodAddress address);
  void set_address(const network::PodAddress& address);

  ManagedPod& pod_;
  const Context& ctx_;
  std::string id_;
  std::uint32_t attempt_ = 0;
  bool needs_restore_ = false;
  std::vector<std::string> retired_;  // dead sandboxes, kept for their container statuses
  std::string ip_, second_ip_;
};

}  // namespace skiff::kubelet
