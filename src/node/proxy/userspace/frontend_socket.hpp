// The listening sockets of the userspace proxy.
#pragma once

#include <linux/filter.h>

#include <vector>

#include "model/services.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/ranges.hpp"
#include "userspace/frontends.hpp"

namespace skiff::proxy {

// Restricts a frontend's clients with a socket filter (linux/filter.h). As in nftables mode, other
// packets are dropped rather than rejected.

// The source addresses of clients inside the cluster.
struct LocalSources {
  netlink::Ranges cluster;  // pods' addresses
  netlink::Ranges node;     // as the services' namespace sees the node
};

// Returns a frontend's BPF filter for TCP and UDP packets of its family; empty if all clients are
// allowed. Pure.
std::vector<sock_filter> frontend_filter(const Frontend& frontend, bool v6,
                                         const LocalSources& local_sources);

// Opens a frontend's socket in the calling thread's network namespace, with the filter in place
// before any client can connect. Frontends may share a port. Fails with Code::conflict if another
// program uses it.
Result<int> open_frontend(const FrontendKey& key, const std::vector<sock_filter>& filter);
// Replaces the filter. An empty filter accepts all packets.
Result<void> set_filter(int fd, const std::vector<sock_filter>& filter);

}  // namespace skiff::proxy
