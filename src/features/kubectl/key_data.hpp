// The content of a generated ConfigMap or Secret.
#pragma once

#include <map>

#include "skiff/features/kubectl/options.hpp"

namespace skiff::kubectl {

using KeyData = std::map<std::string, std::string>;

// Reads --from-literal, --from-file and --from-env-file. Both block, and fail with bad_request.
Result<KeyData> read_key_data(const Options& options);
Result<std::string> read_flag_file(const std::string& path);

}  // namespace skiff::kubectl
