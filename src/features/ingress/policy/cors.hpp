// Cross-origin resource sharing (the Fetch standard's CORS protocol), as ingress-nginx does it and
// as the Gateway API defines it (GEP-1767). Pure.
#pragma once

#include "policy/verdict.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

// Adds the headers for an allowed origin to `response`, and answers its OPTIONS requests. Requests
// from other origins are forwarded as they are; the browser enforces the policy.
Verdict apply_cors(const nginx::Cors& cors, const http::Request& request, HeaderChanges& response);
// The same for an HTTPRoute, but answers all preflight requests and no other OPTIONS requests.
Verdict apply_cors(const CorsFilter& cors, const http::Request& request, HeaderChanges& response);

}  // namespace skiff::ingress
