// The listening sockets of the userspace proxy.
#pragma once

#include <vector>

#include "model/socket_address.hpp"
#include "skiff/lib/base/result.hpp"
#include "userspace/frontend_filter.hpp"

namespace skiff::proxy {

// Opens a frontend's socket in the calling thread's network namespace, with the filter in place
// before any client can connect. Frontends may share a port. Fails with Code::conflict if another
// program uses it.
Result<int> open_frontend(const FrontendKey& key, const std::vector<sock_filter>& filter);
// Replaces the filter. An empty filter accepts all packets.
Result<void> set_filter(int fd, const std::vector<sock_filter>& filter);

}  // namespace skiff::proxy
