// The groups of annotations that parse_annotations() reads.
#pragma once

#include "nginx/reader.hpp"

namespace skiff::ingress::nginx {

// Source ranges, authentication and rate limits.
void read_access(Reader& in, Annotations& out);
// Redirects, rewrites, CORS, affinity and the connection to the backend.
void read_routing(Reader& in, Annotations& out);
std::optional<Canary> read_canary(Reader& in);

}  // namespace skiff::ingress::nginx
