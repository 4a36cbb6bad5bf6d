// The handlers for /flagz and /statusz. `clock` and `options` must outlive them.
#pragma once

#include <memory>

#include "skiff/lib/http/server.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::daemon {

std::shared_ptr<http::Handler> apiserver_zpages(const Clock* clock, const ServerOptions* options);
// On a server, the kubelet shows only the flags that an agent also has.
std::shared_ptr<http::Handler> kubelet_zpages(const Clock* clock, const ServerOptions* options);

}  // namespace skiff::daemon
