// Finds the end of a value in compact JSON, without parsing it.
#pragma once

#include <string_view>

namespace skiff::api {

// The offset after the value that starts at json[at]. For malformed input, any offset up to the
// size of `json`.
std::size_t skip_json_value(std::string_view json, std::size_t at);

}  // namespace skiff::api
