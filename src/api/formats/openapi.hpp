// The string formats of OpenAPI schemas, which CRDs and CEL's libraries use, and constant patterns.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <string_view>

namespace skiff::api {

// Returns true if `text` has the OpenAPI format. Unknown formats accept everything.
bool has_openapi_format(std::string_view format, std::string_view text);
// Whether it is a format of strings that has_openapi_format() checks.
bool is_known_openapi_format(std::string_view format);
// The format "duration": a duration of Go, or any text with numbers and units, such as "3 days".
std::optional<std::chrono::nanoseconds> parse_openapi_duration(std::string_view text);
// Matches a constant regular expression. Patterns from users need the limits of api::Regex.
bool matches_regex(const std::string& pattern, std::string_view text);

}  // namespace skiff::api
