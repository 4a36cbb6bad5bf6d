// What a request's policies have decided about it, apart from a Verdict.
#pragma once

#include "policy/rate_limiter.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

struct Admission {
  const http::Request* request = nullptr;
  const Route* route = nullptr;
  PolicyPtr policy;  // null if the route has none
  HeaderChanges to_backend;
  HeaderChanges to_client;   // also for the proxy's own responses
  HeaderChanges on_success;  // only for a backend's response with a status below 400
  RateLimiter::Permit permit;
};

}  // namespace skiff::ingress
