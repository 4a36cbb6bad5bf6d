// Restricts a frontend's clients with a socket filter (linux/filter.h). As in nftables mode, other
// packets are dropped rather than rejected.
#pragma once

#include <linux/filter.h>

#include <vector>

#include "skiff/lib/linux/ranges.hpp"
#include "userspace/frontends.hpp"

namespace skiff::proxy {

// The source addresses of clients inside the cluster.
struct LocalSources {
  netlink::Ranges cluster;  // pods' addresses
  netlink::Ranges node;     // as the services' namespace sees the node
};

// Returns a frontend's BPF filter for TCP and UDP packets of its family; empty if all clients are
// allowed. Pure.
std::vector<sock_filter> frontend_filter(const Frontend& frontend, bool v6,
                                         const LocalSources& local_sources);

}  // namespace skiff::proxy
