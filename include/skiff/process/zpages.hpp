// The handlers for /flagz and /statusz. `clock` and `options` must outlive them.
#pragma once

#include <memory>

#include "skiff/http/server.hpp"
#include "skiff/process/options.hpp"

namespace skiff::process {

std::shared_ptr<http::Handler> apiserver_zpages(const Clock* clock, const ServerOptions* options);
// On a server, the kubelet shows only the flags that an agent also has.
std::shared_ptr<http::Handler> kubelet_zpages(const Clock* clock, const ServerOptions* options);

}  // namespace skiff::process
