// The reasons of the errors that callers of the HTTP client tell apart. See also proxy.hpp.
#pragma once

#include "skiff/base/result.hpp"

namespace skiff::http {

// The host name has no address. A name server that fails to answer is a different error.
inline constexpr ErrorReason kNoSuchHost{"NoSuchHost"};

}  // namespace skiff::http
