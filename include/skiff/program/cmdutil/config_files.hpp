// The sources of settings other than flags. See docs/guides/install-and-upgrade.md.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::cmdutil {

class Flags;

// Values of flags, as they were written in files: each a string, a list of strings, or null for an
// empty key, which sets nothing.
struct FileSettings {
  api::Value values = api::Value::object();
  std::map<std::string, std::string> origins = {};  // of the keys: "PATH: line N"

  // Sets the flags that have not been given. Errors name the origin.
  Result<void> load_into(Flags& flags) const;
};

// Decodes the content of the file `path`: a mapping of flag names to values.
Result<FileSettings> decode_settings(const std::string& path, std::string_view bytes);

// Reads the YAML mapping in `path`, then PATH.d/*.yaml and *.yml, in any case, in name order. A
// later key replaces an earlier one, and "KEY+" appends to a list, as in k3s. `path` may be missing
// if PATH.d exists. Blocks. Errors name the file.
Result<FileSettings> read_config_files(const std::string& path);
// The same for the drop-in files alone, applied to `settings`.
Result<FileSettings> apply_drop_ins(const std::string& path, FileSettings settings);

// This process's environment, as "NAME=VALUE".
std::vector<std::string> environment_variables();

}  // namespace skiff::cmdutil
