// The handshakes that make a proxy relay a connection.
#pragma once

#include "skiff/lib/http/proxy.hpp"
#include "stream.hpp"

namespace skiff::http {

// Asks `proxy`, which is at the other end of `stream`, for a tunnel to the host and port of `url`.
// The proxy resolves the name. Fails with unavailable.
Task<Result<void>> open_tunnel(Stream* stream, ProxyServer proxy, Url url);

}  // namespace skiff::http
