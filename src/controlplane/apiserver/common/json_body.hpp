// The JSON body of a request, as both its handler and its audit event must read it.
#pragma once

#include "common/request_info.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::apiserver {

// The built-in type of the body. Null for a patch or a custom object.
const api::Type* body_type(const RequestInfo& info);

// Like api::parse_json(), but as upstream: replaces invalid UTF-8, and merges repeated keys if
// there is a `type`. `duplicates` must be empty.
Result<api::Value> parse_json_body(std::string_view body, const api::Type* type,
                                   std::vector<std::string>* duplicates);

}  // namespace skiff::apiserver
