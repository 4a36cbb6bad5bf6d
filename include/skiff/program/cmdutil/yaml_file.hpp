// Reads YAML files named by flags. Blocks.
#pragma once

#include <string>

#include "skiff/api/value.hpp"

namespace skiff::cmdutil {

// The document of a YAML or JSON file; errors name the file.
Result<api::Value> read_yaml_file(const std::string& path);

}  // namespace skiff::cmdutil
