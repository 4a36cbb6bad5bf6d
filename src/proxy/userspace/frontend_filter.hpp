// Restricts a frontend's clients with a socket filter (linux/filter.h). As in nftables mode, other
// packets are dropped rather than rejected.
#pragma once

#include <linux/filter.h>

#include <vector>

#include "skiff/linux/ranges.hpp"
#include "userspace/frontends.hpp"

namespace skiff::proxy {

// Where the node's own packets come from, on a link of their own.
struct Neighbourhood {
  netlink::Ranges cluster;  // pods' addresses
  netlink::Ranges node;     // as the services' namespace sees the node
};

// The filter of a door; empty when everybody may come in. Its instructions take in TCP's and UDP's
// packets of the door's family. Pure.
std::vector<sock_filter> door_filter(const Door& door, bool v6, const Neighbourhood& near);

}  // namespace skiff::proxy
