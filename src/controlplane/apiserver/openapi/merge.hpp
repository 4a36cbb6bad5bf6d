// Merges an aggregated API server's OpenAPI v2 document into this server's.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::apiserver::openapi {

// Adds the paths below /apis/ that `document` lacks, and the definitions these need. A definition
// with a conflicting name is renamed ("..._v2").
void merge(api::Value& document, api::Value other);

}  // namespace skiff::apiserver::openapi
