// Type-checks a CRD's CEL validation rules against its schema and estimates their cost (KEP-2876,
// "Resource constraints").
#pragma once

#include <string>

#include "skiff/api/codec.hpp"

namespace skiff::api::custom {

// `schema`, located at `path`, must be otherwise valid. Error messages match upstream.
void check_rule_types(const std::string& path, const Value& schema, FieldErrors& errors);

}  // namespace skiff::api::custom
