#pragma once

#include "skiff/api/value.hpp"

namespace skiff::apiserver::openapi {

// Converts an OpenAPI v2 document of an API server to v3. Security schemes, which belong to that
// server, are left out. Accepts any JSON, and recurses as deeply as that is nested. Pure.
api::Value to_v3(const api::Value& v2);

}  // namespace skiff::apiserver::openapi
