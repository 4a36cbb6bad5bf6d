// Limits on the number and size of the upgraded connections that the proxy keeps.
#pragma once

#include <cstddef>

#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

// How many upgraded connections, such as WebSockets, are kept outside the budget for anonymous
// connections. Reads the process's limits, so call it before entering the sandbox.
std::size_t tunnel_slots();

// Whether `request`, which a tunnel keeps in memory, is small enough for one of these slots.
bool fits_tunnel_slot(const http::Request& request);

}  // namespace skiff::ingress
