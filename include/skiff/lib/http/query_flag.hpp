// Boolean query parameters.
#pragma once

#include <string_view>

#include "skiff/lib/http/message.hpp"

namespace skiff::http {

// Returns true if `name` is present and is neither "0" nor "false" (case-insensitive, since the
// Python client sends "True" and "False"). This is upstream's rule for all API options. Source:
// apimachinery, runtime.Convert_Slice_string_To_bool.
bool is_on(const Query& query, std::string_view name) noexcept;

}  // namespace skiff::http
