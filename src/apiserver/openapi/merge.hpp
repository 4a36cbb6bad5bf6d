// Two OpenAPI v2 documents as one: what other API servers serve becomes part of this one's.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::apiserver::openapi {

// Adds the paths below /apis/ that `document` lacks, and the definitions these need. A definition
// whose name means something else here already gets another name ("..._v2").
void merge(api::Value& document, api::Value other);

}  // namespace skiff::apiserver::openapi
