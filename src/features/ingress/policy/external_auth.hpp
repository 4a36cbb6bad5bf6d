// Asks an authentication service, such as oauth2-proxy, whether a request may pass (auth-url).
#pragma once

#include "policy/admission.hpp"
#include "policy/transports.hpp"
#include "routing/backends.hpp"

namespace skiff::ingress {

// Sends the request's headers without its body. Status 2xx allows the request, and 401 and 403 are
// passed on. Anything else, including no response, denies it with 500.
Task<Verdict> check_external_auth(Admission* admission, Backends* backends, Transports* transports);

}  // namespace skiff::ingress
