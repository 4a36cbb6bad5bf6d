// The userspace service proxy, for hosts without nftables. It listens on every Service frontend
// (frontends.hpp) and relays traffic to a selected endpoint.
//
// Differences from nftables mode: endpoints see the node's address as the source, connections end
// when skiff exits, SCTP is unsupported, and a node port already bound by another program is not
// served.
//
// Use only on the node's strand; opening sockets and changing links runs in env.blocking.
#pragma once

#include <memory>
#include <set>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/ranges.hpp"
#include "userspace/frontends.hpp"

namespace skiff::proxy {

class UserspaceProxy {
 public:
  UserspaceProxy(Env env, netlink::Ranges cluster);
  ~UserspaceProxy();  // after stop()

  // Opens, updates and closes frontends to match `wanted`. Established connections are kept, except
  // those to removed API servers; UDP clients of a removed endpoint move to another. Addresses in
  // `other_nodes` belong to other nodes and are skipped. A failure to open is logged once and
  // retried on the next call. Also restores the link and routes that another program has changed.
  Task<void> sync(Frontends wanted, std::set<IpAddress> other_nodes);
  // Closes the frontends and ends all connections.
  Task<void> stop();

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace skiff::proxy
