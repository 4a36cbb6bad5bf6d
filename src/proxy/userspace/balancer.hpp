// The balancer without nftables: skiff's own loop listens at every service's address and port, and
// copies bytes between clients and the endpoint it chose, as the doors say (doors.hpp).
//
// What differs from the table in the kernel: endpoints see the node's address as their client's,
// connections end with skiff, SCTP is not served, and a node port that another program of the node
// listens on stays that program's.
//
// Threading: belongs to the loop; what opens sockets and changes links runs in env.blocking.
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
