// The pod network interface used by the kubelet, implemented by the built-in network (network.hpp)
// and by CNI plugins (cni.hpp). Use only on the node's strand.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/object.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/resolv_conf.hpp"

namespace skiff::network {

using netlink::IpAddress;

struct PodAddress {
  IpAddress address;                // the first of status.podIPs
  std::optional<IpAddress> second;  // dual-stack: the other family's address
  std::string host_interface;       // "veth..." in skiff's namespace; "" under CNI

  std::vector<IpAddress> all() const {
    return second ? std::vector{address, *second} : std::vector{address};
  }
};

// A pod's ingress and egress bandwidth limits, in bits per second; 0: unlimited.
struct Bandwidth {
  std::uint64_t ingress = 0, egress = 0;
};

struct Sandbox {
  std::string id;
  std::string netns_path;
  Bandwidth bandwidth;
  api::ObjectPtr pod;  // may be null for the built-in network
  // For the CNI capabilities cgroupPath and dns; may be empty.
  std::string cgroup_path;
  sys::ResolvConf dns;
};

class PodNetwork {
 public:
  virtual ~PodNetwork() = default;

  // Whether pods can be attached; wait_ready() returns then.
  virtual bool ready() const noexcept = 0;
  virtual Task<Result<void>> wait_ready() = 0;
  // Returns the reason for not being ready, for the Node's Ready condition.
  virtual std::string not_ready_reason() const = 0;

  // Gives the sandbox's namespace an eth0 with addresses and routes, and brings lo up. An already
  // attached sandbox keeps its addresses. Fails with conflict while another call for it is in
  // progress.
  virtual Task<Result<PodAddress>> attach(Sandbox sandbox) = 0;
  // Succeeds if the sandbox is not attached.
  virtual Task<Result<void>> detach(std::string sandbox_id) = 0;
};

}  // namespace skiff::network
