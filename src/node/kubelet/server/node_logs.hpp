// /logs/: the files below the node's /var/log, and log queries (KEP-2258).
#pragma once

#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::kubelet {

// Responds with a file or a directory listing. Symlinks cannot lead out of `root`, because pods may
// be able to create them. An empty `root` disables the endpoint. With `allow_query`, the parameter
// `query` names a file, or up to four services whose logs are in the journal or below `root`.
Task<void> serve_node_log(Env env, std::string root, bool allow_query, const http::Request* request,
                          http::Exchange* exchange);

}  // namespace skiff::kubelet
