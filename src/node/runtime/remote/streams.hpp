// The client of a CRI runtime's streaming server. It speaks SPDY, because the WebSocket protocols
// of containerd 1.x cannot signal the end of the input.
#pragma once

#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime::remote {

// Each takes the URL that the runtime has returned. Tasks in `tasks` relay the data until either
// side closes.
Task<Result<std::unique_ptr<Stream>>> open_command_stream(Env env, TaskGroup* tasks,
                                                          std::string url, ExecRequest request);
// Returns a non-blocking socket. If the port is closed, it ends at once.
Task<Result<int>> open_port_stream(Env env, TaskGroup* tasks, std::string url, std::uint16_t port);

}  // namespace skiff::runtime::remote
