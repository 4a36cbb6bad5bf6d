// A veth pair and a route through which the host reaches the nodes and load balancers of a local
// cluster. Nothing in the cluster can open a connection through it. The kernel removes both with
// the namespace init, also if the supervisor is killed. All functions block.
#pragma once

#include <sys/types.h>

#include <memory>

#include "skiff/lib/linux/netlink.hpp"

namespace skiff::localcluster {

class HostLink {
 public:
  // `init` is the namespace init, which must be ready. Needs CAP_NET_ADMIN on the host.
  static Result<std::unique_ptr<HostLink>> create(pid_t init);

  HostLink(netlink::Route host, int index) : host_(std::move(host)), index_(index) {}
  HostLink(const HostLink&) = delete;
  HostLink& operator=(const HostLink&) = delete;
  ~HostLink();

 private:
  netlink::Route host_;
  int index_;
};

}  // namespace skiff::localcluster
