// The string formats of OpenAPI schemas, which CRDs and CEL's libraries use, and constant patterns.
#pragma once

#include <string>
#include <string_view>

namespace skiff::api {

// Returns true if `text` has the OpenAPI format. Unknown formats accept everything.
bool has_openapi_format(std::string_view format, std::string_view text);
// Whether it is a format of strings that has_openapi_format() checks.
bool is_known_openapi_format(std::string_view format);
// Matches a constant regular expression. Patterns from users need the limits of api::Regex.
bool matches_regex(const std::string& pattern, std::string_view text);

}  // namespace skiff::api
