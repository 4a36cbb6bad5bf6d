// YAML for tools that do not read it as the API server does.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::api {

// Like parse_yaml_stream(), with the booleans of YAML 1.2: yes, no, on, off, y and n are strings.
Result<std::vector<Value>> parse_yaml12_stream(std::string_view text, ParseLimits limits = {});

}  // namespace skiff::api
