// How a command reaches the kubelet of its own machine without the API server.
#pragma once

#include <string>

#include "skiff/api/client/http_client.hpp"

namespace skiff::daemon {

// `access` is that of DATA_DIR/kubeconfig. Blocks.
http::TlsClientOptions own_kubelet_tls(const client::ClusterAccess& access,
                                       const std::string& data_dir);

}  // namespace skiff::daemon
