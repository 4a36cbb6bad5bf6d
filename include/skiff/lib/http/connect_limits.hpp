// The time limits of connections to services outside the cluster.
#pragma once

#include "skiff/lib/http/client.hpp"

namespace skiff::http {

// As the `connect_timeout` of a Client, this gives each step its own limit, as Go's default
// transport does: 30 s for the name lookup and TCP together, one minute for a proxy's tunnel, and
// 10 s for each TLS handshake. A nameserver that drops AAAA queries makes a lookup take 15 s.
inline constexpr Duration kLimitEachStep = Duration::max();

}  // namespace skiff::http
