// /logs/: the files below the node's /var/log.
#pragma once

#include <string>

#include "skiff/base/env.hpp"
#include "skiff/http/server.hpp"

namespace skiff::kubelet {

// Responds with a file or a directory listing. Symlinks cannot lead out of `root`, because pods may
// be able to create them. An empty `root` disables the endpoint.
Task<void> serve_node_log(Env env, std::string root, const http::Request* request,
                          http::Exchange* exchange);

}  // namespace skiff::kubelet
