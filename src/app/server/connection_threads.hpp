// The threads that serve the API server's connections.
#pragma once

#include "skiff/http/threaded_server.hpp"

namespace skiff::app {

// One thread for every two CPUs, at most 8, unless SKIFF_CONNECTION_THREADS gives the number.
Result<http::ConnectionThreads> connection_threads();

}  // namespace skiff::app
