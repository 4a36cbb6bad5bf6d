// Identifies the local user behind a TCP connection.
#pragma once

#include <sys/types.h>

#include <optional>

#include "skiff/lib/http/message.hpp"

namespace skiff::cmdutil {

// The UID that owns the client's end of a loopback connection; see proc_net(5). Blocks.
std::optional<uid_t> peer_uid(const http::ConnectionInfo& connection);

// Whether the client is known to be this process's user, the user who invoked sudo, or root.
// Blocks.
bool is_own_connection(const http::ConnectionInfo& connection);

}  // namespace skiff::cmdutil
