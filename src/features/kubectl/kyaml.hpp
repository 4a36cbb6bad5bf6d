// KYAML (KEP-5295): YAML in flow style, with every string value in double quotes.
#pragma once

#include <string>

#include "skiff/api/value.hpp"

namespace skiff::kubectl {

// One document with sorted keys, from its "---" line to its final newline.
std::string to_kyaml(const api::Value& document);

}  // namespace skiff::kubectl
