// Reads TOML (https://toml.io/en/v1.0.0) as a document.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::kind {

// Members keep the order of the text. Fails with bad_request, also for dates and times.
Result<api::Value> parse_toml(std::string_view text);

}  // namespace skiff::kind
