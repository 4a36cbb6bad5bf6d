// The outcome of a policy's checks.
#pragma once

#include <optional>
#include <string>

#include "config/route.hpp"

namespace skiff::ingress {

// A response that the proxy sends instead of forwarding the request.
struct DirectResponse {
  int status = 0;
  std::string reason;  // one sentence for the body; "": no body
  Fields headers = {};

  static DirectResponse redirect(int status, std::string location) {
    return {status, "", {{"Location", std::move(location)}}};
  }
  static DirectResponse missing_secret() {
    return {503, "A Secret of the Ingress is missing or invalid; see its Events."};
  }
};

// Empty if the request may go on.
using Verdict = std::optional<DirectResponse>;

}  // namespace skiff::ingress
