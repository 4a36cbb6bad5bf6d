// Bridge port settings (bridge(8)). Threading and errors: as in netlink.hpp.
#pragma once

#include "skiff/lib/linux/netlink.hpp"

namespace skiff::netlink {

// Makes `mac` the only unicast address that the bridge forwards to `port`: adds a static entry, and
// turns off learning and unicast flooding. `route` is a Protocol::route socket.
Result<void> pin_bridge_port(Socket& route, int port, const MacAddress& mac);

}  // namespace skiff::netlink
