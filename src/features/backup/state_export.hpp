// GET /skiff/v1/state: exports the store at one revision, for `skiff fork`.
//
// The response is JSON lines: a header, one line per key, and a trailer with the count, so that
// truncation is detected.
#pragma once

#include "skiff/controlplane/apiserver/extensions.hpp"

namespace skiff::backup {

Task<Result<void>> stream_state(registry::Registry* registry, apiserver::RouteCall* call);

}  // namespace skiff::backup
