// The reasons of the errors that callers of the HTTP client tell apart. See also proxy.hpp.
#pragma once

#include "skiff/lib/base/result.hpp"

namespace skiff::http {

// The host name has no address. A name server that fails to answer is a different error.
inline constexpr ErrorReason kNoSuchHost{"NoSuchHost"};
// The server closed the connection before the end of the handshake or of its response.
inline constexpr ErrorReason kConnectionClosed{"ConnectionClosed"};
// The answer to a TLS handshake was in another protocol.
inline constexpr ErrorReason kPeerWithoutTls{"PeerWithoutTls"};

}  // namespace skiff::http
