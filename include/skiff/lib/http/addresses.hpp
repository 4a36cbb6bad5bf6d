// Destination addresses of proxies that connect where API objects tell them to.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::http {

// Whether `address` is an IP address that such a proxy may connect to. Loopback, link-local (cloud
// metadata services), unspecified, multicast and IPv4-mapped addresses are not.
bool is_allowed_destination(const std::string& address);

// The IP addresses of `host`, by the host's resolver. Can hang: call it through IsolatedCalls.
Result<std::vector<std::string>> resolve_addresses(const std::string& host);

}  // namespace skiff::http
