// A client's end of exec, attach and port-forward: numbered channels over a WebSocket (RFC 6455;
// v4 and v5.channel.k8s.io).
#pragma once

#include <memory>
#include <string>

#include "skiff/features/kubectl/session.hpp"
#include "skiff/lib/http/channels.hpp"

namespace skiff::kubectl {

// `path` includes the query. A rejection by the server is returned as the error. next() fails with
// Code::canceled once the server has closed the connection, and destruction closes it.
Task<Result<std::unique_ptr<http::Channels>>> open_channels(Session* session, std::string path,
                                                            std::string protocol);

}  // namespace skiff::kubectl
