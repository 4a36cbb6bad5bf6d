// Reads at a resourceVersion that the store has not reached yet ("Unavailable resource versions" in
// API Concepts).
#pragma once

#include <string>

#include "skiff/lib/base/clock.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::apiserver {

// False also if `resource_version` is empty or malformed.
bool is_future(const store::Store& store, std::string_view resource_version);

// Returns once the revision is reached, or after three seconds.
Task<void> wait_for_revision(Clock* clock, const store::Store* store, std::string resource_version);

}  // namespace skiff::apiserver
