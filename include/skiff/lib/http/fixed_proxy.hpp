// Outgoing requests through a proxy that the caller names. For the environment's, see proxy.hpp.
#pragma once

#include <string>

#include "skiff/lib/http/client.hpp"

namespace skiff::http {

// Sends the request through the proxy at `url`, which is not empty, even to a loopback address or a
// host in NO_PROXY. The request fails unless ProxyServer::parse() accepts `url`.
void require_proxy(ClientRequest& request, std::string url);

}  // namespace skiff::http
