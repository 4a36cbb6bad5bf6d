// The userspace service proxy, for hosts without nftables. It listens on every Service frontend
// (frontends.hpp) and relays traffic to a selected endpoint.
//
// Differences from nftables mode: endpoints see the node's address as the source, connections end
// when skiff exits, SCTP is unsupported, and a node port already bound by another program is not
// served.
//
// Use only on the event loop; opening sockets and changing links runs in env.blocking.
#pragma once

#include <memory>
#include <set>
#include <string>

#include "skiff/base/env.hpp"
#include "skiff/linux/ranges.hpp"
#include "userspace/frontends.hpp"

namespace skiff::proxy {

class Balancer {
 public:
  Balancer(Env env, netlink::Ranges cluster);
  ~Balancer();  // after stop()

  // Opens, changes and closes doors until they are those of `wanted`. Connections that stand stay;
  // UDP clients of an endpoint that left are led to another. `others`: addresses of other nodes,
  // which are left to them. What cannot be opened is said in the log, once, and tried again next
  // time.
  Task<void> follow(Doors wanted, std::set<IpAddress> others);
  // Closes the doors and ends all connections.
  Task<void> stop();

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::proxy
