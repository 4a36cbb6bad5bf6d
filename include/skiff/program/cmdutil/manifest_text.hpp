// Splits the text of a manifest file into its documents, as kubectl does.
#pragma once

#include <string_view>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::cmdutil {

// Reads YAML documents, or JSON objects that follow each other. If `text` is neither, the error is
// that of the YAML parser.
Result<std::vector<api::Value>> parse_manifest_text(std::string_view text, api::ParseLimits limits);

}  // namespace skiff::cmdutil
