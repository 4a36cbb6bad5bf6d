// A bidirectional TCP relay that runs until both directions reach EOF.
#pragma once

#include <boost/asio/ip/tcp.hpp>

#include "skiff/lib/base/shares.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff {

using TcpSocket = asio::ip::tcp::socket;

// Copies both directions in tasks of `group`. A half-close is propagated and leaves the other
// direction open, as programs such as `nc` require. A stream that is cut short ends with a reset.
// `lease` is held until the end and touched by traffic; revoking it closes both sockets.
void relay(TaskGroup& group, TcpSocket one, TcpSocket other, Shares::Lease lease = {});

}  // namespace skiff
