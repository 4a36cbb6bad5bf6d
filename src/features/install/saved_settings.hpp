// The configuration files of the installed service. Functions that name a file block.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::install {

// Converts flags such as "--https-port 7443 --cluster-init" to the configuration file's mapping.
api::Value as_settings(const std::vector<std::string>& flags);
std::vector<std::string> as_flags(const api::Value& settings);

// The service does not inherit this command's environment, so its settings are saved like flags.
// Reads the drop-in files, to warn of those that override a flag.
Result<std::vector<std::string>> with_environment(std::vector<std::string> flags, bool agent);

// The values as they were written. Switches become true or false, which every release reads.
Result<api::Value> read_saved_settings(const char* path);
// Keeps the settings of a previous installation unless `flags` overrides them.
Result<void> write_config(const char* path, const std::vector<std::string>& flags);

// Those of /etc/skiff.yaml and its drop-in files, which need not exist.
Result<api::Value> read_installed_settings();

}  // namespace skiff::install
