// GET /skiff/v1/state: exports the store at one revision, for `skiff fork`.
//
// The response is JSON lines: a header, one line per key, and a trailer with the count, so that
// truncation is detected.
#pragma once

#include "request_context.hpp"

namespace skiff::apiserver {

Task<Result<void>> stream_state(registry::Registry* registry, Context* c, http::Exchange* exchange);

}  // namespace skiff::apiserver
