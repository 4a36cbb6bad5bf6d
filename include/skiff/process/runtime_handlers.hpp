// The values of --runtime-handler.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/base/result.hpp"

namespace skiff::process {

// Returns the programs by handler name. Fails with bad_request.
Result<std::map<std::string, std::string>> parse_runtime_handlers(
    const std::vector<std::string>& values);

}  // namespace skiff::process
