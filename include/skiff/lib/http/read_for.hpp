// Reads a response body at the pace of the client that a proxy passes it on to.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::http {

// Like response->read(), but returns larger parts while the connection of `exchange` has room for
// them. They take less CPU time for each byte, and a slow client holds no more memory.
Task<Result<std::string>> read_for(ResponseStream* response, Exchange* exchange);

}  // namespace skiff::http
