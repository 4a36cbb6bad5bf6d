// Makes the proxy's redirects work from the host of a local cluster, where ports may have other
// numbers. Pure.
#pragma once

#include "config/frames.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

// Returns `location` with the host's number for its port, if both the request and that URL pass
// through the host's forwarded ports.
std::string with_moved_port(std::string location, const http::Request& request,
                            std::span<const MovedPort> ports);

}  // namespace skiff::ingress
