// Canary routing and cookie affinity: which pool and endpoint a client is sent to.
#pragma once

#include "policy/admission.hpp"
#include "routing/backends.hpp"

namespace skiff::ingress {

// Whether the request goes to the route's canary. An affinity cookie decides first, then the
// canary's header, its cookie and its weight.
bool goes_to_canary(const Admission& admission, const Policy& canary, const Backends& backends,
                    Random& random);

// The endpoint of `pool` that the request's affinity cookie names; null if there is none.
EndpointPtr pinned_endpoint(const Admission& admission, const Backends& backends,
                            const std::string& pool);

// The Set-Cookie value that pins the client to `endpoint`; "" if none is needed.
std::string affinity_cookie(const Admission& admission, const Endpoint& endpoint);

}  // namespace skiff::ingress
