// The sources of settings other than flags. See docs/guides/install-and-upgrade.md.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::cmdutil {

// Reads the YAML mapping in `path`, then PATH.d/*.yaml and *.yml in name order. A later key
// replaces an earlier one, and "KEY+" appends to a list, as in k3s. `path` may be missing if PATH.d
// exists. Blocks. Errors name the file.
Result<api::Value> read_config_files(const std::string& path);
// The same for the drop-in files alone, applied to `settings`.
Result<api::Value> apply_drop_ins(const std::string& path, api::Value settings);

// This process's environment, as "NAME=VALUE".
std::vector<std::string> environment_variables();

// Reads YAML files named by flags. Blocks.
// The document of a YAML or JSON file; errors name the file.
Result<api::Value> read_yaml_file(const std::string& path);

}  // namespace skiff::cmdutil
