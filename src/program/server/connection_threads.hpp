// The threads that serve the API server's connections, and those that prepare writes.
#pragma once

#include "skiff/lib/base/offload_batch.hpp"
#include "skiff/lib/http/threaded_server.hpp"

namespace skiff::server {

// One thread for every two CPUs and every 256 MiB of `memory_limit` (bytes), at most 8.
std::size_t default_connection_threads(std::size_t cpus, std::size_t memory_limit);

// The default number, unless SKIFF_CONNECTION_THREADS gives another.
Result<http::ConnectionThreads> connection_threads();

std::size_t default_write_threads(std::size_t cpus, std::size_t memory_limit);

// The pool that prepares writes, with the default number of threads unless SKIFF_WRITE_THREADS
// gives another. Null if that is 0.
Result<std::unique_ptr<BatchPool>> write_threads(Executor loop);

}  // namespace skiff::server
