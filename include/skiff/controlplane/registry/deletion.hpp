// The form of a DELETE response.
#pragma once

#include "skiff/api/schema.hpp"

namespace skiff::registry {

// Returns true if DELETE responds with the deleted object rather than a Status.
bool delete_returns_object(const api::Resource& resource);

}  // namespace skiff::registry
