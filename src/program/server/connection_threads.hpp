// The threads that serve the API server's connections, and those that run the strands.
#pragma once

#include "skiff/lib/http/threaded_server.hpp"

namespace skiff::server {

// One thread for every two CPUs and every 256 MiB of `memory_limit` (bytes), at most 8.
std::size_t default_connection_threads(std::size_t cpus, std::size_t memory_limit);

// The default number, unless SKIFF_CONNECTION_THREADS gives another.
Result<http::ConnectionThreads> connection_threads();

// One for each CPU and every 256 MiB of the memory limit, at most 3. None with a single CPU.
std::size_t strand_threads();

}  // namespace skiff::server
